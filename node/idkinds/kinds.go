// Package idkinds generates and parses IDs by the name of their kind, such as "snowflake". seqctl
// uses it directly, and nodes expose it as a Service. The generators themselves are in package ids.
package idkinds

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/ids/counter"
	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Kind describes how to generate and parse one kind of ID.
type Kind struct {
	Name string
	// Local is true if this kind of ID can be generated without contacting the cluster.
	Local bool
	// Start creates a generator. Generators with the same name never produce the same ID.
	Start func(ctx context.Context, c ids.Counter, name string) (*Generator, error)
	parse func(text string) (*seqpb.Id, error)
}

// Generator generates IDs until it is closed.
type Generator struct {
	Next  func(context.Context, Message) (string, error)
	Close func()
}

// Message describes the message that an ID is generated for. Some kinds embed its time or
// conversation in the ID.
type Message struct {
	time         time.Time
	conversation uint32
	above        int64
}

// Above returns a copy of m that requests IDs greater than floor, unless floor is 0. It fails for a
// nonzero floor with any ID kind other than "segment".
func (m Message) Above(k Kind, floor uint64) (Message, error) {
	switch {
	case floor > 0 && k.Name != "segment":
		return m, fmt.Errorf("above is %w for %s IDs: only segments can start above a number", ids.ErrInvalid, k.Name)
	case floor > ids.SegmentFloorMax:
		return m, fmt.Errorf("above %d is %w: want at most 2^62", floor, ids.ErrInvalid)
	}
	m.above = int64(floor)
	return m, nil
}

// Seed starts a segment generator above the message's floor, if it has one. It refuses to advance a generator that is in
// use, because nodes and applications would go on issuing lower IDs from their ranges.
func (m Message) Seed(ctx context.Context, c *client.Client, space, name string) error {
	if m.above == 0 {
		return nil
	}
	key, err := ids.SegmentKey(name)
	if err != nil {
		return err
	}
	current, err := counter.Seed(ctx, c, space, key, m.above)
	if err != nil || current >= m.above {
		return err
	}
	return fmt.Errorf("above %d is %w: the generator %q is in use, at %d, and running generators would go on issuing lower IDs: "+
		"start a new name above %[1]d and use only that, or run \"seqctl --space %[5]s advance %[6]s --to %[1]d\" and send above with every request",
		m.above, ids.ErrInvalid, name, current, space, shell.Quote(key))
}

// MessageOf builds a Message from an RFC 3339 time and a conversation name. An empty time means
// now.
func MessageOf(at, conversation string) (Message, error) {
	m := Message{time: time.Now(), conversation: ids.ConversationOf(conversation)}
	if at != "" {
		var err error
		if m.time, err = time.Parse(time.RFC3339, at); err != nil {
			return Message{}, fmt.Errorf("%w time %.40q: want one like 2026-09-15T10:00:00+08:00", ids.ErrInvalid, at)
		}
	}
	return m, nil
}

var kinds = []Kind{
	{Name: "snowflake", Start: startSnowflake, parse: parseSnowflake},
	{Name: "segment", Start: startSegment, parse: parseSegment},
	{Name: "timeslot", Start: startTimeSlot, parse: parseTimeSlot},
	{Name: "session", Start: startSession, parse: parseSession},
	{Name: "uuid4", Local: true, Start: startUUID(uuid.NewV4), parse: func(text string) (*seqpb.Id, error) { return parseUUID(text, 4) }},
	{Name: "uuid7", Local: true, Start: startUUID(uuid.NewV7), parse: func(text string) (*seqpb.Id, error) { return parseUUID(text, 7) }},
}

// Names returns the names of all kinds.
func Names() []string {
	var names []string
	for _, k := range kinds {
		names = append(names, k.Name)
	}
	return names
}

// Of returns the kind with the given name, or an error that wraps ids.ErrInvalid.
func Of(name string) (Kind, error) {
	i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Name == name })
	if i < 0 {
		return Kind{}, fmt.Errorf("%w kind of ids %.40q: want %s", ids.ErrInvalid, name, strings.Join(Names(), ", "))
	}
	return kinds[i], nil
}

// Parse validates an ID and returns its fields. Errors wrap ids.ErrInvalid.
func (k Kind) Parse(text string) (*seqpb.Id, error) {
	id, err := k.parse(text)
	if err != nil {
		return nil, err
	}
	id.Kind, id.Id = k.Name, text
	return id, nil
}

func startSnowflake(_ context.Context, c ids.Counter, name string) (*Generator, error) {
	g, err := ids.NewSnowflake(c, name, ids.Twitter)
	if err != nil {
		return nil, err
	}
	return &Generator{func(ctx context.Context, _ Message) (string, error) { return number(g.Next(ctx)) }, g.Close}, nil
}

func parseSnowflake(text string) (*seqpb.Id, error) {
	id, err := parseNumber(text)
	if err != nil {
		return nil, err
	}
	p, err := ids.Twitter.Parse(id)
	return &seqpb.Id{Time: timeText(p.Time), Worker: &p.Worker, Sequence: &p.Sequence}, err
}

func startSegment(_ context.Context, c ids.Counter, name string) (*Generator, error) {
	g, err := ids.NewSegments(c, name)
	if err != nil {
		return nil, err
	}
	return &Generator{func(ctx context.Context, m Message) (string, error) {
		if err := g.StartAbove(ctx, m.above); err != nil {
			return "", err
		}
		return number(g.Next(ctx))
	}, g.Close}, nil
}

func parseSegment(text string) (*seqpb.Id, error) {
	id, err := parseNumber(text)
	if err == nil && id == 0 {
		err = fmt.Errorf("0 is an %w segment id: they begin with 1", ids.ErrInvalid)
	}
	return &seqpb.Id{}, err
}

func startTimeSlot(ctx context.Context, c ids.Counter, name string) (*Generator, error) {
	g, err := ids.NewTimeSlots(ctx, c, name, ids.AnyNode)
	if err != nil {
		return nil, err
	}
	return &Generator{func(ctx context.Context, m Message) (string, error) { return number(g.Next(ctx, m.time)) }, g.Close}, nil
}

func parseTimeSlot(text string) (*seqpb.Id, error) {
	id, err := parseNumber(text)
	if err != nil {
		return nil, err
	}
	p, err := ids.ParseTimeSlot(id)
	return &seqpb.Id{Time: timeText(p.Time), Node: new(uint32(p.Node)), Sequence: new(uint32(p.N))}, err
}

func startSession(_ context.Context, c ids.Counter, name string) (*Generator, error) {
	g, err := ids.NewSessions(c, name)
	if err != nil {
		return nil, err
	}
	return &Generator{func(ctx context.Context, m Message) (string, error) {
		id, err := g.Next(ctx, 0, m.conversation)
		return id.String(), err
	}, g.Close}, nil
}

func parseSession(text string) (*seqpb.Id, error) {
	id, err := ids.ParseSessionID(text)
	return &seqpb.Id{
		Time: timeText(id.Time()), Worker: new(id.Worker()), Sequence: new(id.Sequence()),
		ConversationType: new(uint32(id.ConversationType())), Conversation: new(id.Conversation()),
	}, err
}

func startUUID(next func() uuid.UUID) func(context.Context, ids.Counter, string) (*Generator, error) {
	return func(context.Context, ids.Counter, string) (*Generator, error) {
		return &Generator{func(context.Context, Message) (string, error) {
			return next().String(), nil
		}, func() {}}, nil
	}
}

// parseUUID reads the version from the high half of byte 6. Version 7 begins with 48 bits of Unix milliseconds.
func parseUUID(text string, version byte) (*seqpb.Id, error) {
	id, err := uuid.Parse(text)
	if err != nil || id[6]>>4 != version || len(text) != 36 {
		return nil, fmt.Errorf("%.50q is an %w UUID of version %d: want one like %s", text, ids.ErrInvalid, version, exampleUUID[version])
	}
	if version == 7 {
		milliseconds := int64(binary.BigEndian.Uint64(id[:]) >> 16)
		return &seqpb.Id{Time: timeText(time.UnixMilli(milliseconds))}, nil
	}
	return &seqpb.Id{}, nil
}

var exampleUUID = map[byte]string{
	4: "6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11",
	7: "019ad1c2-3b0e-7a3c-9d55-0a9b6f2b7c11",
}

func timeText(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999Z07:00") }

func number(id int64, err error) (string, error) { return strconv.FormatInt(id, 10), err }

func parseNumber(text string) (int64, error) {
	id, err := strconv.ParseInt(text, 10, 64)
	if err != nil || id < 0 {
		return 0, fmt.Errorf("%.40q is an %w id: want a whole number below 2^63", text, ids.ErrInvalid)
	}
	return id, nil
}
