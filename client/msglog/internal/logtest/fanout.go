package logtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
)

func (d Database) fanOutStatements(t *testing.T) {
	db, counted := d.openCounted(t)
	log := d.newLog(t, db, newNumbers(t), 0)
	inboxes := numbered("inbox", 501)
	_, err := log.Read(t.Context(), inboxes[0], 0, 1) // This checks the table.
	must(t, err)
	const body = "\x00\xffé"
	send := func(to []string, id string) []msglog.Receipt {
		receipts, err := log.AppendMany(t.Context(), to, id, []byte(body))
		must(t, err)
		return receipts
	}
	for _, want := range []msglog.Receipt{{Seq: 1}, {Seq: 1, Duplicate: true}} {
		counted.statements.Store(0)
		if got := send(inboxes[:500], "a"); !slices.Equal(got, slices.Repeat([]msglog.Receipt{want}, 500)) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		if n := counted.statements.Load(); n > 10 {
			t.Errorf("%d statements for receipts like %+v", n, want)
		}
	}
	receipts := send(inboxes, "b")
	latest, err := log.Latest(t.Context(), inboxes)
	must(t, err)
	for i, inbox := range inboxes {
		if m := latest[inbox]; m.Seq != receipts[i].Seq || m.ID != "b" || string(m.Body) != body {
			t.Fatalf("%s has %+v, and the receipt is %+v", inbox, m, receipts[i])
		}
	}
}

func (d Database) fanOutStates(t *testing.T) {
	ctx, cluster := t.Context(), clienttest.Start(t, 1)
	numbers := cluster.Client(t, client.WithBudget(Timeout))
	log := d.newLog(t, d.Open(t), numbers, 20*time.Millisecond)
	key := func(name string) client.Key { return client.Name("conv", name) }
	send := func(conversation, id, body string) {
		_, err := log.Append(ctx, conversation, id, []byte(body))
		must(t, err)
	}
	send("sent", "m", "body")
	send("differs", "m", "other")
	send("skipped", "earlier", "")
	cluster.Skip(key("skipped"), 1000)
	_, err := numbers.AllocN(ctx, key("imported"), 100)
	must(t, err)
	_, err = numbers.Alloc(ctx, key("voided"), client.WithRequestIDText("m"))
	must(t, err)
	send("voided", "later", "")
	_, err = log.Read(ctx, "voided", 0, 1)
	must(t, err)
	cluster.Fail(key("refused"), client.KindExhausted)

	inboxes := []string{"voided", "sent", "differs", "skipped", "imported", "refused", "nouveau é"}
	want := []msglog.Receipt{{Seq: 3}, {Seq: 1, Duplicate: true}, {Seq: 1, Duplicate: true, Err: msglog.ErrConflict}, {Seq: 1002}, {Seq: 101}, {}, {Seq: 1}}
	got, err := log.AppendMany(ctx, inboxes, "m", []byte("body"))
	if !errors.Is(err, client.ErrExhausted) || errors.Is(err, msglog.ErrConflict) || !slices.Equal(got, want) {
		t.Fatalf("got %+v, %v; want %+v", got, err, want)
	}
	cluster.Heal(key("refused"))
	got, err = log.AppendMany(ctx, inboxes, "m", []byte("body"))
	if !errors.Is(err, msglog.ErrConflict) {
		t.Fatalf("once all other inboxes have the message: got %v", err)
	}
	for i, inbox := range inboxes {
		page, err := log.Before(ctx, inbox, got[i].Seq+1, 1)
		if err != nil || labels(page) != fmt.Sprint(max(want[i].Seq, 1), ":m") || got[i].Duplicate == (inbox == "refused") {
			t.Errorf("%s has %q, %v; the receipt is %+v", inbox, labels(page), err, got[i])
		}
	}
}

// deadKey is an allocator that has no number for one key.
type deadKey struct {
	*client.Client
	key client.Key
	// wait runs in each call that has the key.
	wait func(ctx context.Context, keys int)
}

func (a deadKey) AllocMany(ctx context.Context, requests []client.Request) ([]client.Result, error) {
	results, err := a.Client.AllocMany(context.WithoutCancel(ctx), requests)
	for i := range results {
		if requests[i].Key == a.key {
			a.wait(ctx, len(requests))
			results[i] = client.Result{Err: client.ErrUnavailable}
		}
	}
	return results, err
}

func (d Database) fanOutBesideADeadSet(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	db, numbers := d.Open(t), clienttest.Start(t, 1).Client(t, client.WithBudget(Timeout))
	inboxes := numbered("member", 502)
	var patience time.Duration
	failAtOnce := func(ctx context.Context, _ int) {
		deadline, _ := ctx.Deadline()
		patience = time.Until(deadline)
	}
	hang := func(ctx context.Context, keys int) {
		if keys > 1 {
			<-ctx.Done()
		}
		failAtOnce(ctx, keys)
	}
	for round, wait := range []func(context.Context, int){failAtOnce, hang} {
		id, seq := fmt.Sprint("m", round), int64(round+1)
		log := d.newLog(t, db, deadKey{numbers, client.In("conv", inboxes[0]), wait}, 0)
		got, err := log.AppendMany(ctx, inboxes, id, nil)
		want := slices.Repeat([]msglog.Receipt{{Seq: seq}}, len(inboxes))
		want[0].Seq = 0
		if !errors.Is(err, client.ErrUnavailable) || !slices.Equal(got, want) {
			t.Fatalf("round %d: got %v, %v", round, got, err)
		}
		got, err = d.newLog(t, db, numbers, 0).AppendMany(ctx, inboxes, id, nil)
		want = slices.Repeat([]msglog.Receipt{{Seq: seq, Duplicate: true}}, len(inboxes))
		want[0].Duplicate = false
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("round %d, repeated: got %v, %v", round, got, err)
		}
		if patience < Timeout/4 {
			t.Errorf("round %d: the dead key got only %v of the call's time", round, patience)
		}
	}
}

// busyClient refuses calls that have less than a second, as a client with a long queue does.
type busyClient struct{ *client.Client }

func (a busyClient) AllocMany(ctx context.Context, requests []client.Request) ([]client.Result, error) {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < time.Second {
		return nil, client.ErrBusy
	}
	return a.Client.AllocMany(ctx, requests)
}

func (d Database) fanOutOnABusyClient(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	got, err := d.newLog(t, d.Open(t), busyClient{newNumbers(t)}, 0).AppendMany(ctx, []string{"queued1", "queued2"}, "m", nil)
	if err != nil || !slices.Equal(got, []msglog.Receipt{{Seq: 1}, {Seq: 1}}) {
		t.Fatalf("got %v, %v", got, err)
	}
}

// returningSet acts like a client with a long budget whose first key is in a Set that is down. The Set is
// back for the next call with that key alone.
type returningSet struct{ *client.Client }

func (a returningSet) AllocMany(ctx context.Context, requests []client.Request) ([]client.Result, error) {
	results, err := a.Client.AllocMany(context.WithoutCancel(ctx), requests)
	if err != nil || len(requests) == 1 {
		return results, err
	}
	results[0] = client.Result{Err: client.ErrUnavailable}
	if _, replacesBudget := ctx.Deadline(); !replacesBudget {
		<-ctx.Done()
		results[0].Err = ctx.Err()
	}
	return results, results[0].Err
}

func (d Database) fanOutWithinBudget(t *testing.T) {
	numbers := returningSet{clienttest.Start(t, 1).Client(t, client.WithBudget(Timeout))}
	got, err := d.newLog(t, d.Open(t), numbers, 0).AppendMany(t.Context(), []string{"down", "up"}, "m", nil)
	if err != nil || !slices.Equal(got, []msglog.Receipt{{Seq: 1}, {Seq: 1}}) {
		t.Fatalf("got %v, %v", got, err)
	}
}
