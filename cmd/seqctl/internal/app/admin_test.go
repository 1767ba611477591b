package app

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestDeniedCallNamesSourceOfToken(t *testing.T) {
	denied := &rpc.Error{Answered: true, Code: seqpb.Code_CODE_UNAUTHORIZED, Text: "denied"}
	for want, a := range map[string]*App{
		"denied: name the file of a token with --token-file": {},
		"denied: check that im.token (--token-file) holds":   {TokenFile: "im.token", Token: "seq_x"},
		"denied: check that SEQ_TOKEN holds":                 {Token: "seq_x"},
	} {
		a.contacted = new(atomic.Bool)
		if got := a.explain(denied, Question).Error(); !strings.HasPrefix(got, want) || strings.Contains(got, "seq_x") {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestRejectedCertificatePointsToTheTLSFiles(t *testing.T) {
	for text, want := range map[string]string{
		"x509: certificate signed by unknown authority": "current files",
		"remote error: tls: bad certificate":            "current files",
		"connection refused":                            "is it running",
	} {
		if got := Explain(&rpc.Error{NotSent: true, Text: text}, Question).Error(); !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
