package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/seqsvr/seqsvr/deploy"
	"github.com/seqsvr/seqsvr/internal/files"
)

// prometheusDir is the folder for Prometheus, inside adminDir.
const prometheusDir = "prometheus"

const prometheusConfig = `# Scrapes the cluster. Paths are relative to this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [seqsvr-alerts.yml]
scrape_configs:
  - job_name: seqsvr
    scheme: https
    tls_config:
      ca_file: seqsvr-ca.crt
    authorization:
      # From: seqctl user add prometheus --role read --out seqsvr.token
      credentials_file: seqsvr.token
    # Each node has a file. Delete it when you remove the node.
    file_sd_configs:
      - files: [seqsvr-node-*.yml]
`

// prometheusTargets returns a file with the address of each node.
func (p *initPlan) prometheusTargets() folder {
	f := folder{}
	for _, n := range p.nodes {
		f["seqsvr-node-"+n.Name+".yml"] = fmt.Appendf(nil, "- targets: [%q]\n", n.Advertise(n.HTTPPort()))
	}
	return f
}

func (p *initPlan) prometheusFolder(caCert []byte) folder {
	f := p.prometheusTargets()
	f["prometheus.yml"] = []byte(prometheusConfig)
	f["seqsvr-alerts.yml"] = []byte(deploy.AlertRules)
	f["seqsvr-ca.crt"] = caCert
	return f
}

// addPrometheusTargets adds the new nodes to the folder of the first run, unless the operator has
// moved that folder away.
func (p *initPlan) addPrometheusTargets() error {
	dir := filepath.Join(p.out, adminDir, prometheusDir)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for name, content := range p.prometheusTargets() {
		if err := files.Replace(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
