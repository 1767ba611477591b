package state_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/seqsvr/seqsvr/internal/terms"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// script interprets the data-driven tests in testdata/scripts. Keys are uids. With 4 sections, uids
// 0..255 are in section 0, 256..511 in section 1, and so on. The invariants are checked after every
// command.
type script struct {
	s     *State
	index uint64
}

func TestScriptedCommandsProduceExpectedReplies(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		sc := &script{s: New(NewMapKeys())}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			out := sc.run(t, d)
			if err := Check(sc.s); err != nil {
				d.Fatalf(t, "%v", err)
			}
			return out
		})
	})
}

func (sc *script) apply(c Command) Reply {
	sc.index++
	c, err := codec.DecodeCommand(codec.EncodeCommand(nil, c))
	if err != nil {
		panic(err)
	}
	return sc.s.Apply(sc.index, c)
}

func arg[T ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~int](t *testing.T, d *datadriven.TestData, name string) T {
	v, err := strconv.ParseUint(textArg(d, name, "0"), 10, 64)
	if err != nil {
		d.Fatalf(t, "%s: %v", name, err)
	}
	return T(v)
}

func textArg(d *datadriven.TestData, name, otherwise string) string {
	if a, ok := d.Arg(name); ok && len(a.Vals) == 1 {
		return a.Vals[0]
	}
	return otherwise
}

func (sc *script) run(t *testing.T, d *datadriven.TestData) string {
	session, inc := arg[terms.SessionID](t, d, "session"), arg[terms.Incarnation](t, d, "inc")
	node := textArg(d, "node", "")
	switch d.Cmd {
	case "bootstrap":
		return formatReply(sc.apply(Genesis{
			Cluster: "c", ClusterID: "id", Set: "s1",
			Sections: arg[uint32](t, d, "sections"), Spaces: terms.DefaultSpaces(), Lease: durationArg(t, d, "lease"),
		}.OwningAll()))
	case "register":
		return formatReply(sc.apply(Register{Node: node, Addr: node + ":1"}))
	case "resume":
		return formatReply(sc.apply(Resume{
			Session: session, From: inc, Addr: "back:1",
			Acked: arg[terms.BatchSeq](t, d, "acked"), Sent: arg[terms.BatchSeq](t, d, "sent"),
		}))
	case "expire":
		return formatReply(sc.apply(Expire{Session: session, Incarnation: inc}))
	case "leave":
		return formatReply(sc.apply(Leave{Session: session, Incarnation: inc, Done: d.HasArg("done")}))
	case "drain", "undrain":
		return formatReply(sc.apply(SetDraining{Node: node, Draining: d.Cmd == "drain"}))
	case "put-store":
		return formatReply(sc.apply(PutStore{Node: StoreNode{ID: node, RPCAddr: textArg(d, "addr", "")}}))
	case "drop-store":
		return formatReply(sc.apply(DropStore{ID: node}))
	case "assign":
		return formatReply(sc.apply(Assign{Assignments: assignments(t, d)}))
	case "settle":
		return formatReply(sc.apply(Settle{
			Section: arg[terms.Section](t, d, "section"), Epoch: arg[terms.Epoch](t, d, "epoch"),
			Keys: keysArg(t, d), Done: d.HasArg("done"),
		}))
	case "close":
		return formatReply(sc.apply(Close{Reason: textArg(d, "reason", "")}))
	case "reopen":
		return formatReply(sc.apply(Reopen{Margin: arg[terms.Seq](t, d, "margin")}))
	case "set-lease":
		return formatReply(sc.apply(SetLease{TTL: durationArg(t, d, "ttl")})) + sc.lease()
	case "settle-lease":
		return formatReply(sc.apply(SettleLease{TTL: durationArg(t, d, "ttl")})) + sc.lease()
	case "batch":
		return formatReply(sc.apply(Batch{
			Session: session, Incarnation: inc, Seq: arg[terms.BatchSeq](t, d, "seq"),
			Acked: arg[terms.BatchSeq](t, d, "acked"), Ops: ops(t, d),
		}))
	case "key":
		return sc.key(uid(arg[uint64](t, d, "key")))
	case "section":
		return sc.section(arg[terms.Section](t, d, "section"))
	case "route-version":
		return fmt.Sprintf("%d of %d", sc.s.Meta.RouteVersion, sc.index)
	}
	d.Fatalf(t, "unknown command %q", d.Cmd)
	return ""
}

func durationArg(t *testing.T, d *datadriven.TestData, name string) time.Duration {
	v, err := time.ParseDuration(textArg(d, name, "0s"))
	if err != nil {
		d.Fatalf(t, "%s: %v", name, err)
	}
	return v
}

func (sc *script) lease() string {
	return fmt.Sprintf("leases of %v, the longest of %v\n", sc.s.Meta.Lease, sc.s.Meta.LeaseMax)
}

func uid(n uint64) terms.Key { return terms.Key{Space: 1, Hi: n} }

// assignments parses script lines of the form "SECTION to SESSION".
func assignments(t *testing.T, d *datadriven.TestData) []Assignment {
	var as []Assignment
	for line := range strings.SplitSeq(strings.TrimSpace(d.Input), "\n") {
		var a Assignment
		if _, err := fmt.Sscanf(line, "%d to %d", &a.Section, &a.To); err != nil {
			d.Fatalf(t, "assignment %q: %v", line, err)
		}
		as = append(as, a)
	}
	return as
}

func keysArg(t *testing.T, d *datadriven.TestData) []terms.Key {
	a, ok := d.Arg("keys")
	if !ok {
		return nil
	}
	var keys []terms.Key
	for i := range a.Vals {
		var n uint64
		a.Scan(t, i, &n)
		keys = append(keys, uid(n))
	}
	return keys
}

func ops(t *testing.T, d *datadriven.TestData) []Op {
	var ops []Op
	for line := range strings.SplitSeq(strings.TrimSpace(d.Input), "\n") {
		f := strings.Fields(line)
		num := func(name string) uint64 {
			for _, w := range f[2:] {
				if v, ok := strings.CutPrefix(w, name+"="); ok {
					n, err := strconv.ParseUint(v, 10, 64)
					if err != nil {
						d.Fatalf(t, "op %q: %v", line, err)
					}
					return n
				}
			}
			return 0
		}
		n, err := strconv.ParseUint(f[1], 10, 64)
		if err != nil {
			d.Fatalf(t, "op %q: %v", line, err)
		}
		op := Op{To: terms.Seq(num("to")), IfNone: num("if-none") == 1, Epoch: terms.Epoch(num("epoch")), Cur: terms.Seq(num("cur")), Step: terms.Seq(num("step"))}
		switch f[0] {
		case "reserve":
			op.Kind, op.Key = OpReserve, uid(n)
		case "release-key":
			op.Kind, op.Key = OpReleaseKey, uid(n)
		case "advance":
			op.Kind, op.Key = OpAdvance, uid(n)
		case "release":
			op.Kind, op.Section, op.Next = OpRelease, terms.Section(n), terms.SessionID(num("next"))
		default:
			d.Fatalf(t, "op %q", line)
		}
		ops = append(ops, op)
	}
	return ops
}

func formatReply(r Reply) string {
	var b strings.Builder
	fmt.Fprintln(&b, r.Refusal)
	if r.Detail != "" {
		fmt.Fprintln(&b, r.Detail)
	}
	if r.Session.ID != 0 {
		fmt.Fprintf(&b, "session %d incarnation %d last batch %d\n", r.Session.ID, r.Session.Incarnation, r.Session.LastBatch)
	}
	for _, o := range r.Owned {
		fmt.Fprintf(&b, "owns section %d at epoch %d\n", o.Section, o.Epoch)
	}
	for _, a := range r.Applied {
		fmt.Fprintf(&b, "assigned section %d to %d\n", a.Section, a.To)
	}
	for _, res := range r.Results {
		fmt.Fprintf(&b, "%v: floor %d bound %d", res.Refusal, res.Floor, res.Bound)
		if res.GapTo != 0 {
			fmt.Fprintf(&b, ", gap %d..%d by %v", res.GapFrom, res.GapTo, res.GapCause)
		}
		fmt.Fprintf(&b, ", section epoch %d\n", res.SectionEpoch)
	}
	return b.String()
}

func (sc *script) key(k terms.Key) string {
	var b strings.Builder
	rec, ok := sc.s.Keys.Get(k)
	if !ok {
		b.WriteString("never touched: ")
	}
	fmt.Fprintf(&b, "floor %d bound %d epoch %d, value %d\n", rec.Floor, rec.Bound, rec.Epoch, sc.s.Value(k))
	for _, g := range sc.s.Gaps(k) {
		fmt.Fprintf(&b, "gap %d..%d by %v in epoch %d\n", g.From, g.To, g.Cause, g.Epoch)
	}
	return b.String()
}

func (sc *script) section(sec terms.Section) string {
	st := sc.s.Meta.Sections[sec]
	var clean []terms.Epoch
	for e := st.Epoch/EpochsSkipped*EpochsSkipped + 1; e <= st.Epoch; e++ {
		if sc.s.Clean(sec, e) {
			clean = append(clean, e)
		}
	}
	return fmt.Sprintf("owner %d epoch %d unclean %v clean %v\n", st.Owner, st.Epoch, st.Unclean, clean)
}
