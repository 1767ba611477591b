package guard

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
)

type countingTransport struct {
	logwriter.Network
	sent    int
	respond func() error
}

func (c *countingTransport) AppendEntries(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error {
	c.sent++
	if c.respond != nil {
		return c.respond()
	}
	return nil
}

func (c *countingTransport) InstallSnapshot(raft.ServerID, raft.ServerAddress, *raft.InstallSnapshotRequest, *raft.InstallSnapshotResponse, io.Reader) error {
	c.sent++
	return nil
}

func (c *countingTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return &countingPipeline{sent: &c.sent}, nil
}

type countingPipeline struct {
	raft.AppendPipeline
	sent *int
}

func (p *countingPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (future raft.AppendFuture, err error) {
	*p.sent++
	return future, err
}

func TestDeposedLeaderDoesNotReplicate(t *testing.T) {
	const current = 8
	network := &countingTransport{}
	tr := &Transport{Network: network, Acks: logwriter.NewAcks(), Log: &writeTimer{}, Max: time.Second, Leads: func(term uint64) bool { return term == current }}
	pipeline, err := tr.AppendEntriesPipeline("s2", "s2:7120")
	if err != nil {
		t.Fatal(err)
	}
	for name, send := range map[string]func(term uint64) error{
		"entries": func(term uint64) error {
			return tr.AppendEntries("s2", "s2:7120", &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1}, &raft.AppendEntriesResponse{})
		},
		"pipelined entries": func(term uint64) error {
			_, err := pipeline.AppendEntries(&raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1}, nil)
			return err
		},
		"snapshot": func(term uint64) error {
			return tr.InstallSnapshot("s2", "s2:7120", &raft.InstallSnapshotRequest{Term: term}, nil, nil)
		},
	} {
		network.sent = 0
		if err := send(current - 1); !errors.Is(err, errDeposed) || network.sent != 0 {
			t.Errorf("%s of a past term: error %v, %d sent", name, err, network.sent)
		}
		if err := send(current); err != nil || network.sent != 1 {
			t.Errorf("%s of the current term: error %v, %d sent", name, err, network.sent)
		}
	}
}

func TestFailedHeartbeatFromOldTermDoesNotMarkPeerUnresponsive(t *testing.T) {
	current := uint64(8)
	network := &countingTransport{}
	tr := &Transport{Network: network, Acks: logwriter.NewAcks(), Log: &writeTimer{}, Max: time.Second, Contact: NewContacts(), Leads: func(term uint64) bool { return term == current }}
	timeout := func() error { return errors.New("timeout") }
	for _, step := range []struct {
		name    string
		term    uint64
		respond func() error
		silent  bool
	}{
		{"a timeout", 8, timeout, true},
		{"a response", 8, nil, false},
		{"a timeout after a re-election", 8, func() error { current++; return timeout() }, false},
		{"a heartbeat of the past term", 8, timeout, false},
		{"a timeout in the new term", 9, timeout, true},
	} {
		network.respond = step.respond
		_ = tr.AppendEntries("s2", "s2:7120", &raft.AppendEntriesRequest{Term: step.term}, &raft.AppendEntriesResponse{})
		if silent := tr.Contact.Since("s2") > 0; silent != step.silent {
			t.Errorf("after %s: silent is %v", step.name, silent)
		}
	}
}
