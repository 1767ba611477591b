package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// The messages workload stores numbered messages in PostgreSQL, as the servers of a chat application do.
const (
	messagesWorkload = "messages"

	quietRooms = 10_000
	chatRooms  = 100_000
	// A fan-out goes to one of fanOutGroups groups, each with fanOutSize of the first fanOutInboxes rooms.
	fanOutGroups, fanOutSize, fanOutInboxes = 200, 50, 2000

	// batchSize is how many messages of one room a consumer stores in one call.
	batchSize = 500

	// messageTimeout limits a call, and also the time in which a failed call is repeated. It is longer than
	// callTimeout, because a counter row's writers queue for seconds.
	messageTimeout = time.Minute
)

// A roomChooser returns the indexes of the next message's rooms. If a room is repeated, each index is a message of its own.
type roomChooser func() []int

// A messageLoad decides where messages go.
type messageLoad struct {
	name, title string
	chooser     func(*mathrand.Rand) roomChooser
}

var (
	quietLoad = messageLoad{"quiet", "Quiet rooms", func(random *mathrand.Rand) roomChooser {
		return func() []int { return []int{random.IntN(quietRooms)} }
	}}
	chatLoad = messageLoad{"chat", "Chat traffic", func(random *mathrand.Rand) roomChooser {
		zipf := mathrand.NewZipf(random, 1.1, 1, chatRooms-1)
		return func() []int { return []int{int(zipf.Uint64())} }
	}}
	busyLoad = messageLoad{"busy", "One busy room", func(*mathrand.Rand) roomChooser {
		return func() []int { return []int{0} }
	}}
	fanOutLoad = messageLoad{"fan-out", "Fan-outs", func(random *mathrand.Rand) roomChooser {
		return func() []int { return fanOutMembers()[random.IntN(fanOutGroups)] }
	}}
	batchLoad = messageLoad{"batches", "Ordered batches in one room", func(*mathrand.Rand) roomChooser {
		return func() []int { return make([]int, batchSize) }
	}}
	messageLoads = []messageLoad{quietLoad, chatLoad, busyLoad, fanOutLoad}
)

// fanOutMembers returns the members of each group. They are the same in every run.
var fanOutMembers = sync.OnceValue(func() (groups [][]int) {
	random := mathrand.New(mathrand.NewPCG(1, 1))
	for range fanOutGroups {
		groups = append(groups, random.Perm(fanOutInboxes)[:fanOutSize])
	}
	return groups
})

// An application is a number of equal servers, each with its own pool of connections and its own client.
type application struct {
	name                 string
	servers, connections int
	loads                []messageLoad
}

var (
	loneWriter   = application{"lone", 1, 1, []messageLoad{quietLoad}}
	consumer     = application{"consumer", 1, 4, []messageLoad{batchLoad}}
	fewServers   = application{"few", 4, 16, messageLoads}
	manyServers  = application{"many", 32, 8, messageLoads}
	applications = []application{loneWriter, consumer, fewServers, manyServers}
)

// writers returns how many writers the application's servers have in all.
func (a application) writers(o *options) int {
	if a.servers == 1 {
		return 1
	}
	return o.callers
}

// messageCase returns the key of a measurement in a system's samples.
func messageCase(a application, l messageLoad) string {
	return messagesWorkload + "-" + l.name + "-" + a.name
}

func (o *options) checkMessages() error {
	switch {
	case len(o.workloads) > 1:
		return cli.Usagef("--workloads: messages has systems of its own, so run it alone")
	case o.runsFleet():
		return cli.Usagef("--clients: messages has its own clients: choose other --workloads")
	case o.callers < manyServers.servers:
		return cli.Usagef("--callers %d: messages needs a writer for each of its %d servers", o.callers, manyServers.servers)
	}
	return checkNames("systems", o.systems, namesOf(messageSystems))
}

// runMessages starts the system, and measures each application with each of its loads.
func (s *systemResults) runMessages(ctx context.Context, o *options, round int, log func(string)) (err error) {
	box, err := newSandbox(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, box.close()) }()
	backend, err := startChatBackend(ctx, box, s.isSeqsvr())
	if err != nil {
		return err
	}
	log("started")
	for _, a := range applications {
		err := backend.withServers(ctx, a, s.newSender, func(servers []messageSender) error {
			for _, l := range a.loads {
				name := messageCase(a, l)
				run := &messageRun{backend: backend, servers: servers, load: l, prefix: a.name + "-" + l.name + "-"}
				m, err := run.measure(ctx, a.writers(o), round, log)
				if err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
				s.add(name, m)
				log(fmt.Sprintf("%s: %s/s, median %s ms, database CPU %s µs", name, figure(m.PerSecond), figure(m.P50), figure(m.DatabaseCPU)))
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// A messageRun is one load on one application.
type messageRun struct {
	backend *chatBackend
	servers []messageSender
	load    messageLoad
	// prefix begins the name of each room. It is new, because seqsvr keeps the counters of earlier runs.
	prefix string
}

// sentMessage is a message that was acknowledged.
type sentMessage struct {
	rows []messageRow
	// numbers has the number that was acknowledged for each row.
	numbers      []uint64
	began, ended time.Time
	// failures has the error of each attempt before the last.
	failures []error
}

// deliver repeats a failed call with the same ID, as the manual tells an application to do. A saturated
// machine causes some failures, such as calls that the SDK refuses as busy.
func (m *sentMessage) deliver(ctx context.Context, send messageSender) error {
	for {
		err := send(m.rows, m.numbers)
		if err == nil || time.Since(m.began) >= messageTimeout || !notify.Pause(ctx, waitPause) {
			return err
		}
		m.failures = append(m.failures, err)
	}
}

func (r *messageRun) measure(ctx context.Context, writers, round int, log func(string)) (sample, error) {
	sent, from, until, err := r.store(ctx, writers, round)
	if err != nil {
		return sample{}, err
	}
	if i := slices.IndexFunc(sent, func(m sentMessage) bool { return len(m.failures) > 0 }); i >= 0 {
		log(fmt.Sprintf("some calls failed and were repeated, for example after: %v", sent[i].failures[0]))
	}
	return summarizeMessages(sent, from, until)
}

// store runs writers that wait for their replies, and then checks the table. It reads the
// meters after the warm-up, and before it stops the writers.
func (r *messageRun) store(ctx context.Context, writers, round int) (sent []sentMessage, from, until meters, err error) {
	if err := r.backend.resetRooms(ctx, r.prefix); err != nil {
		return nil, from, until, fmt.Errorf("fill: %w", err)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	stop := make(chan struct{})
	byWriter := make([][]sentMessage, writers)
	var running sync.WaitGroup
	for writer := range writers {
		running.Go(func() {
			choose := r.load.chooser(mathrand.New(mathrand.NewPCG(uint64(round), uint64(writer))))
			var err error
			if byWriter[writer], err = r.write(ctx, r.servers[writer%len(r.servers)], choose, stop); err != nil {
				fail(err)
			}
		})
	}
	notify.Pause(ctx, r.backend.box.warmup)
	from, errFrom := r.backend.readMeters()
	notify.Pause(ctx, r.backend.box.duration)
	until, errUntil := r.backend.readMeters()
	close(stop)
	running.Wait()
	if err := errors.Join(context.Cause(ctx), errFrom, errUntil); err != nil {
		return nil, from, until, err
	}
	stored, err := r.backend.storedMessages(ctx)
	if err != nil {
		return nil, from, until, err
	}
	sent = slices.Concat(byWriter...)
	return sent, from, until, checkStoredOnce(sent, stored)
}

// write sends one message after another until stop is closed. It sends at least one.
func (r *messageRun) write(ctx context.Context, send messageSender, choose roomChooser, stop <-chan struct{}) ([]sentMessage, error) {
	var sent []sentMessage
	for {
		var m sentMessage
		id := rand.Text()
		rooms := choose()
		for i, room := range rooms {
			if i > 0 && room == rooms[0] {
				id = rand.Text()
			}
			m.rows = append(m.rows, messageRow{roomName(r.prefix, room), id})
		}
		m.numbers, m.began = make([]uint64, len(m.rows)), time.Now()
		if err := m.deliver(ctx, send); err != nil {
			return nil, err
		}
		m.ended = time.Now()
		sent = append(sent, m)
		if notify.Closed(stop) {
			return sent, nil
		}
	}
}

// storedRow is a row of the table that holds a message.
type storedRow struct {
	messageRow
	number uint64
}

// checkStoredOnce checks that the table has each acknowledged message once, under the acknowledged number,
// and has no other message.
func checkStoredOnce(sent []sentMessage, stored []storedRow) error {
	absent := map[messageRow]uint64{}
	for _, m := range sent {
		for i, row := range m.rows {
			absent[row] = m.numbers[i]
		}
	}
	for _, row := range stored {
		switch acknowledged, ok := absent[row.messageRow]; {
		case !ok:
			return fmt.Errorf("message %s in %s is stored twice, or was never sent", row.id, row.room)
		case acknowledged != row.number:
			return fmt.Errorf("message %s in %s was acknowledged as %d, but is stored as %d", row.id, row.room, acknowledged, row.number)
		}
		delete(absent, row.messageRow)
	}
	if len(absent) > 0 {
		return fmt.Errorf("%d acknowledged messages are not stored", len(absent))
	}
	return nil
}

// summarizeMessages describes the messages that were acknowledged between two readings of the meters. Those
// of the warm-up, and those that end the queue after the load, would not show the steady state.
func summarizeMessages(sent []sentMessage, from, until meters) (sample, error) {
	var latencies []time.Duration
	repeated := 0
	for _, m := range sent {
		repeated += len(m.failures)
		if !m.ended.Before(from.at) && m.ended.Before(until.at) {
			messages := 1
			if isBatch(m.rows) {
				messages = len(m.rows)
			}
			latencies = append(latencies, slices.Repeat([]time.Duration{m.ended.Sub(m.began)}, messages)...)
		}
	}
	if len(latencies) == 0 {
		return sample{}, errors.New("no message was measured: raise --duration")
	}
	slices.Sort(latencies)
	count := float64(len(latencies))
	percentile := func(share float64) float64 { return latencies[int(share*count)].Seconds() * 1000 }
	perMessage := func(cpu time.Duration) float64 { return float64(cpu.Microseconds()) / count }
	return sample{
		PerSecond: count / until.at.Sub(from.at).Seconds(),
		P50:       percentile(0.5), P99: percentile(0.99), P999: percentile(0.999),
		CPU: perMessage(until.allServers - from.allServers), DatabaseCPU: perMessage(until.primary - from.primary),
		RepeatedCalls: repeated,
	}, nil
}
