package client_test

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// drain returns what a watch reports within a second.
func drain(t *testing.T, w *client.KeyWatch) (values map[client.Key]int64, refused []client.KeyFailure) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	values = map[client.Key]int64{}
	for {
		n, err := w.Next(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			return values, refused
		}
		testenv.Must(t, err)
		for _, r := range n.Readings {
			values[r.Key] = r.Current
		}
		refused = append(refused, n.Refused...)
	}
}

func TestWatchReportsAddedKeysAndForgetsRemovedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, newFake("a:1", "b:1"))
		a, b, w := client.UID(1), client.Name("conv", "b"), c.NewWatch()
		defer w.Close()
		step := func(want map[client.Key]int64, change func()) {
			t.Helper()
			_, err := c.AllocMany(t.Context(), []client.Request{{Key: a, N: 1}, {Key: b, N: 1}})
			testenv.Must(t, err)
			time.Sleep(time.Second)
			change()
			if got, _ := drain(t, w); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		step(map[client.Key]int64{a: 1}, func() { testenv.Must(t, w.Add(a, a)) })
		step(map[client.Key]int64{a: 2, b: 2}, func() { testenv.Must(t, w.Add(a, b)) })
		step(map[client.Key]int64{b: 3}, func() { w.Remove(a, client.UID(9)) })
		step(map[client.Key]int64{a: 4}, func() { w.Remove(b); testenv.Must(t, w.Add(a)) })
		step(map[client.Key]int64{a: 5}, func() {
			if err := w.Add(b, client.Name("conv", "")); !errors.Is(err, client.ErrInvalidArgument) {
				t.Errorf("an invalid key: %v", err)
			}
		})
	})
}

func TestClosedWatchEndsItsStreamsAndItsCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		w := dial(t, f).NewWatch()
		testenv.Must(t, w.Add(client.UID(1)))
		drain(t, w)
		time.AfterFunc(time.Second, w.Close)
		_, err := w.Next(t.Context())
		w.Close()
		w.Remove(client.UID(1))
		if !errors.Is(err, client.ErrClosed) || !errors.Is(w.Add(client.UID(2)), client.ErrClosed) {
			t.Errorf("Next ended with %v", err)
		}
		time.Sleep(time.Second)
		f.change(func() {
			if n := f.nodes["a:1"].keysOpen; n != 0 {
				t.Errorf("%d streams are open", n)
			}
		})
	})
}

func TestNodeThatRefusesOneKeyStillServesTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.change(func() { f.nodes["a:1"].fail = failing("3", seqpb.Code_CODE_UNAUTHORIZED) })
		w := dial(t, f).NewWatch()
		defer w.Close()
		testenv.Must(t, w.Add(client.UID(1), client.UID(2), client.UID(3), client.UID(4)))
		values, refused := drain(t, w)
		if len(values) != 3 || len(refused) != 1 || refused[0].Key != client.UID(3) || !errors.Is(refused[0].Err, client.ErrUnauthorized) {
			t.Errorf("values %v, refused %v", values, refused)
		}
	})
}

// failing returns a fail function for one key.
func failing(key string, code seqpb.Code) func(string) seqpb.Code {
	return func(asked string) seqpb.Code {
		if asked == key {
			return code
		}
		return seqpb.Code_CODE_OK
	}
}

func TestManyWatchesShareOneStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		c := dial(t, f)
		var all []*watched
		for i := range uint64(200) {
			all = append(all, watchKeys(t, c, client.UID(i)))
			time.Sleep(10 * time.Millisecond)
		}
		f.change(func() {
			if n := f.nodes["a:1"].keysOpen; n != 1 {
				t.Errorf("%d streams are open", n)
			}
		})
		for i, w := range all {
			w.want(client.UID(uint64(i)), 0)
			w.stop()
		}
	})
}
