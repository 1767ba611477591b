//go:build linux

package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type fields map[string]any

// with returns a copy that has more fields. A nil value removes its field.
func (f fields) with(more fields) fields {
	all := maps.Clone(f)
	maps.Copy(all, more)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	return all
}

type sdkError struct {
	Kind             string `json:"kind"`
	Message          string `json:"message"`
	MayHaveAllocated bool   `json:"may_have_allocated"`
}

// message is a line from a driver: the reply to a request, or an update of a watch.
type message struct {
	ID      int             `json:"id"`
	OK      json.RawMessage `json:"ok"`
	Error   *sdkError       `json:"error"`
	Watch   string          `json:"watch"`
	Key     string          `json:"key"`
	Current int64           `json:"current,string"`
	arrived time.Time
}

func (m message) String() string {
	if m.Error != nil {
		return fmt.Sprintf("error %+v", *m.Error)
	}
	return string(m.OK)
}

// driver is a process that makes calls with one SDK.
type driver struct {
	name    string
	process *child.Process
	// exited is closed when the process has ended, and all its replies have been read.
	exited chan struct{}

	mu      sync.Mutex
	stdin   io.WriteCloser
	lastID  int
	replies map[int]chan message
	updates map[string][]message
}

var tokenPattern = regexp.MustCompile(`seq_[a-z2-7]{32}`)

// languages returns the SDKs under test, by their directories.
func languages() []string { return strings.Fields(os.Getenv("SEQ_SDKS")) }

// startDrivers starts a driver for each kind of client.
func startDrivers(t *testing.T) []*driver { return startDriversUnder(t, nil) }

func startDriversUnder(t *testing.T, wrapper []string) (all []*driver) {
	for _, language := range languages() {
		all = append(all, startDriverUnder(t, wrapper, language))
		if language != "node" {
			all = append(all, startDriverUnder(t, wrapper, language, "blocking"))
		}
	}
	return all
}

// startDriverOfEachLanguage leaves out the blocking clients, which share the others' routing.
func startDriverOfEachLanguage(t *testing.T) (all []*driver) {
	for _, language := range languages() {
		all = append(all, startDriver(t, language))
	}
	return all
}

func startDriver(t *testing.T, language string, variant ...string) *driver {
	return startDriverUnder(t, nil, language, variant...)
}

// startDriverUnder puts a command, such as unshare, in front of the driver.
func startDriverUnder(t *testing.T, wrapper []string, language string, variant ...string) *driver {
	d := &driver{
		name:    strings.Join(append([]string{language}, variant...), "-"),
		replies: map[int]chan message{}, updates: map[string][]message{}, exited: make(chan struct{}),
	}
	command := slices.Concat(wrapper, []string{filepath.Join("..", language, "driver")}, variant)
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout = child.Lines(func(line string) { d.receive(t, []byte(line)) })
	var err error
	d.stdin, err = cmd.StdinPipe()
	must(t, err)
	d.process = child.StartFor(t, cmd)
	go func() {
		d.process.Wait(context.Background())
		close(d.exited)
	}()
	t.Cleanup(func() {
		d.process.Kill()
		if tokenPattern.MatchString(d.process.Log()) {
			t.Errorf("%s logged a token", d.name)
		}
	})
	return d
}

func (d *driver) receive(t *testing.T, line []byte) {
	m := message{arrived: time.Now()}
	if err := json.Unmarshal(line, &m); err != nil || tokenPattern.Match(line) {
		t.Errorf("%s sent a token or a malformed line: %.300s", d.name, line)
	}
	d.mu.Lock()
	if m.Watch != "" {
		d.updates[m.Watch] = append(d.updates[m.Watch], m)
	} else if reply := d.replies[m.ID]; reply != nil {
		reply <- m
		delete(d.replies, m.ID)
	}
	d.mu.Unlock()
}

// exit ends the driver's input, and returns how long the process then takes to end.
func (d *driver) exit() time.Duration {
	start := time.Now()
	d.stdin.Close()
	select {
	case <-d.exited:
	case <-time.After(patience):
	}
	return time.Since(start)
}

// send writes the requests at once, so that the SDK gets them concurrently, and awaits the replies.
func (d *driver) send(requests ...fields) []message {
	var text []byte
	var pending []chan message
	d.mu.Lock()
	for _, q := range requests {
		d.lastID++
		line, _ := json.Marshal(q.with(fields{"id": d.lastID}))
		text = append(append(text, line...), '\n')
		d.replies[d.lastID] = make(chan message, 1)
		pending = append(pending, d.replies[d.lastID])
	}
	d.mu.Unlock()
	d.stdin.Write(text) // a failure shows as missing replies
	replies, timeout := make([]message, len(requests)), time.After(patience)
	for i, reply := range pending {
		select {
		case replies[i] = <-reply:
		case <-d.exited:
			replies[i].Error = &sdkError{Kind: "the driver has exited"}
		case <-timeout:
			replies[i].Error, timeout = &sdkError{Kind: "no reply from the driver"}, time.After(0)
		}
	}
	return replies
}

// session is one client of a driver, in one test.
type session struct {
	t      *testing.T
	driver *driver
	name   string
	space  string
}

func (d *driver) open(t *testing.T, options fields) session {
	t.Helper()
	d.mu.Lock()
	d.lastID++
	s := session{t, d, fmt.Sprintf("%s-%d", d.name, d.lastID), exact}
	d.mu.Unlock()
	s.ok("open", options, nil)
	t.Cleanup(func() { s.call("close", nil) })
	return s
}

func (s session) in(space string) session {
	s.space = space
	return s
}

// key returns a key that no other session uses.
func (s session) key(name string) string { return s.name + ":" + name }

func (s session) request(op string, more fields) fields {
	return fields{"op": op, "client": s.name, "space": s.space, "watch": s.name + s.space}.with(more)
}

func (s session) call(op string, more fields) message { return s.driver.send(s.request(op, more))[0] }

// ok makes a call that must succeed, and decodes its result unless that is nil.
func (s session) ok(op string, more fields, result any) {
	s.t.Helper()
	m := s.call(op, more)
	if m.Error != nil {
		s.t.Fatalf("%s: %s %.200v: %v", s.name, op, more, m)
	}
	if result != nil {
		must(s.t, json.Unmarshal(m.OK, result))
	}
}

// want makes a call, and checks that its result has the given JSON. It may have further fields.
func (s session) want(op string, more fields, want string) {
	s.t.Helper()
	s.check(s.call(op, more), want)
}

func (s session) check(m message, want string) {
	s.t.Helper()
	var got, wanted any
	must(s.t, json.Unmarshal([]byte(want), &wanted))
	if m.Error != nil || json.Unmarshal(m.OK, &got) != nil || !contains(got, wanted) {
		s.t.Errorf("got %.600v, want %s", m, want)
	}
}

func contains(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		object, ok := got.(map[string]any)
		for name, value := range want {
			ok = ok && contains(object[name], value)
		}
		return ok
	case []any:
		list, ok := got.([]any)
		ok = ok && len(list) == len(want)
		for i, value := range want {
			ok = ok && contains(list[i], value)
		}
		return ok
	}
	return reflect.DeepEqual(got, want)
}

// refused checks that a call has failed with the kind and the text, without allocating.
func (s session) refused(m message, kind, text string) {
	s.t.Helper()
	if e := m.Error; e == nil || e.Kind != kind || !strings.Contains(e.Message, text) || e.MayHaveAllocated {
		s.t.Errorf("got %v, want an error of kind %s with %q that allocated nothing", m, kind, text)
	}
}

func first(n int) string { return `{"first":"` + strconv.Itoa(n) + `"}` }

// updates returns all that the session's watch has reported.
func (s session) updates() []message {
	s.driver.mu.Lock()
	defer s.driver.mu.Unlock()
	return s.driver.updates[s.name+s.space]
}

func (s session) awaitUpdate(what string, match func(message) bool) {
	s.t.Helper()
	testenv.Eventually(s.t, patience, s.name+" to see "+what, func() bool {
		for _, m := range s.updates() {
			if match(m) {
				return true
			}
		}
		return false
	})
}

func (s session) awaitValue(key string, value int64) {
	s.t.Helper()
	s.awaitUpdate(fmt.Sprint(key, " at ", value), func(m message) bool { return m.Key == key && m.Current == value && m.Error == nil })
}

// forEach runs a subtest for all drivers at once, and waits for them.
func forEach(t *testing.T, name string, drivers []*driver, test func(*testing.T, *driver)) {
	var running sync.WaitGroup
	for _, d := range drivers {
		running.Go(func() { t.Run(name+"/"+d.name, func(t *testing.T) { test(t, d) }) })
	}
	running.Wait()
}
