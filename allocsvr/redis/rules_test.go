package redis

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
)

func TestEveryCommandHasAuthorizationRule(t *testing.T) {
	var served []string
	for name, cmd := range commands {
		if cmd.refused == "" {
			served = append(served, name)
		}
	}
	if err := access.Complete(access.Redis, served); err != nil {
		t.Error(err)
	}
}
