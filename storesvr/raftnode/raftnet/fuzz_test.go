package raftnet

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/storesvr/disk"
)

func FuzzPreamble(f *testing.F) {
	p := Preamble{Cluster: "c", Set: "s1", Node: "n1", To: "n2", BootstrapID: "f", Marks: disk.Marks{{Number: 1, ID: "m"}}}
	b, err := p.encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(preambleMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := readPreamble(bytes.NewReader(b))
		if err != nil {
			return
		}
		again, err := p.encode()
		if err != nil {
			return // replacing invalid UTF-8 can make the message too long
		}
		if q, err := readPreamble(bytes.NewReader(again)); err != nil || len(q.Marks) != len(p.Marks) || len(q.InitialMembers) != len(p.InitialMembers) || len(q.Members) != len(p.Members) {
			t.Fatalf("%+v was read as %+v: %v", p, q, err)
		} else if p.Marks, p.InitialMembers, p.Members, q.Marks, q.InitialMembers, q.Members = nil, nil, nil, nil, nil, nil; !reflect.DeepEqual(p, q) {
			t.Fatalf("%+v was read as %+v", p, q)
		}
	})
}
