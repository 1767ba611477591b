package conformance

import (
	_ "embed"
	"encoding/json"
	"testing"
	"uuid"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

//go:embed request-ids.json
var requestIDsJSON []byte

// requestID is a text and the 16 bytes that it stands for in every SDK.
type requestID struct {
	Text string    `json:"text"`
	UUID uuid.UUID `json:"uuid"`
}

func requestIDs(t *testing.T) (all []requestID) {
	testenv.Must(t, json.Unmarshal(requestIDsJSON, &all))
	return all
}

func TestGoSDKMatchesTheRequestIDVectors(t *testing.T) {
	for _, id := range requestIDs(t) {
		if got, err := client.ParseRequestID(id.Text); err != nil || got != id.UUID {
			t.Errorf("%q: got %x, %v, want %v", id.Text, got, err, id.UUID)
		}
	}
}
