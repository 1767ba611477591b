package ids_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/ids"
)

// memory is a fake Counter for these examples. In an application, use counter.Of(client, space)
// from package ids/counter.
type memory struct {
	mu       sync.Mutex
	counters map[string]uint64
}

func (m *memory) Alloc(_ context.Context, key string, n uint32) (uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counters[key] += uint64(n)
	return m.counters[key] - uint64(n) + 1, nil
}

func demo() ids.Counter { return &memory{counters: map[string]uint64{}} }

func ExampleSnowflake() {
	orders, err := ids.NewSnowflake(demo(), "orders", ids.Twitter)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer orders.Close()

	a, _ := orders.Next(context.Background())
	b, _ := orders.Next(context.Background())
	fmt.Println(a < b)
	// Output: true
}

func ExampleLayout_Parse() {
	p, err := ids.Twitter.Parse(1541815603606036480)
	fmt.Println(p.Time, p.Worker, p.Sequence, err)
	// Output: 2022-06-28 16:07:40.105 +0000 UTC 378 0 <nil>
}

// The ID reflects the message's own time, even if the message is processed late.
func ExampleTimeSlots() {
	ctx := context.Background()
	messages, err := ids.NewTimeSlots(ctx, demo(), "messages", 2)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer messages.Close()

	sent := time.Now().Add(-10 * time.Minute).Truncate(time.Second)
	for range 3 {
		id, err := messages.Next(ctx, sent)
		if err != nil {
			fmt.Println(err)
			return
		}
		p, _ := ids.ParseTimeSlot(id)
		fmt.Println(p.Time.Equal(sent), p.Node, p.N)
	}
	// Output:
	// true 2 0
	// true 2 1
	// true 2 2
}

func ExampleSegments() {
	users, err := ids.NewSegments(demo(), "users")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer users.Close()

	for range 3 {
		id, _ := users.Next(context.Background())
		fmt.Println(id)
	}
	// Output:
	// 1
	// 2
	// 3
}

func ExampleSessions() {
	messages, err := ids.NewSessions(demo(), "messages")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer messages.Close()

	conversation := ids.ConversationOf("si_1001_1002")
	id, err := messages.Next(context.Background(), 1, conversation)
	fmt.Println(len(id.String()), id.Conversation() == conversation, err)
	// Output: 19 true <nil>
}

func ExampleParseSessionID() {
	id, err := ids.ParseSessionID("BD8U-FCOJ-LDC5-L789")
	fmt.Println(id.Time(), id.ConversationType(), err)

	_, err = ids.ParseSessionID("BD8U")
	fmt.Println(err)
	// Output:
	// 2019-09-19 03:44:12.366 +0000 UTC 1 <nil>
	// "BD8U" is an invalid session id: it has 4 characters: want one like BD8U-FCOJ-LDC5-L789
}
