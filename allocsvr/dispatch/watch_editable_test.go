package dispatch

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestOnlyAUserWithoutAPrefixIsSentAWholeSpace(t *testing.T) {
	guard := access.NewGuard()
	restrict := func(prefix string) {
		user := access.User{Name: access.Anonymous, Role: access.Read, Space: "thread", Prefix: prefix}
		guard.Replace(access.Users{Version: guard.Users().Version + 1, Key: "key", List: []access.User{user}})
	}
	resume := func() (w *editableWatch, wholeSpace bool) {
		w = &editableWatch{
			p: New(Config{Guard: guard}), caller: Caller{Login: guard.Login(access.Caller{}, "")},
			spaceName: "thread", prefix: []byte("im:a"),
		}
		return w, w.resumable(&seqpb.WatchKeysRequest{Resumable: true, Resume: &seqpb.WatchPosition{}}).WholeSpace
	}
	restrict("")
	earlier, wholeSpace := resume()
	if err := earlier.stillAllowed(); !wholeSpace || err != nil {
		t.Errorf("without a prefix: whole space %t, %v", wholeSpace, err)
	}
	restrict("im:")
	if earlier.stillAllowed() == nil {
		t.Error("the stream of the whole space outlasts a new prefix")
	}
	if later, wholeSpace := resume(); wholeSpace || later.stillAllowed() != nil {
		t.Errorf("with a prefix: whole space %t, %v", wholeSpace, later.stillAllowed())
	}
}
