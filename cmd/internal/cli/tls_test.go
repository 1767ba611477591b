package cli

import (
	"testing"

	"github.com/spf13/pflag"
)

func TestTLSVariablesMayEndInACarriageReturn(t *testing.T) {
	t.Setenv("SEQ_CA", "my ca.crt\r")
	t.Setenv("SEQ_CERT", "app.crt\r")
	t.Setenv("SEQ_KEY", "app.key\r")
	var got TLS
	got.Declare(pflag.NewFlagSet("", pflag.ContinueOnError))
	if want := (TLS{CA: "my ca.crt", Cert: "app.crt", Key: "app.key"}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
