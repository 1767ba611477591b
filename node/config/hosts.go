package config

import (
	"regexp"

	"github.com/spf13/pflag"
)

func declareAllowedHosts(fs *pflag.FlagSet, hosts *[]string) {
	fs.StringSliceVar(hosts, "http-allowed-hosts", nil,
		"host names that HTTP clients may use besides the node's advertised one and those in its certificate; *.example.com matches all subdomains")
}

var hostPattern = regexp.MustCompile(`^(\*\.)?[\w-]+(\.[\w-]+)*\.?$`)

func checkAllowedHosts(k *Keys, hosts []string) (problems []error) {
	for _, host := range hosts {
		if !hostPattern.MatchString(host) {
			problems = append(problems, k.Problem("http-allowed-hosts", "%q: want a name such as seq.example.com or *.example.com, without scheme or port", host))
		}
	}
	return problems
}
