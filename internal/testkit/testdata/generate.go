package testdata

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	seed              = 1
	conversationCount = 2000
	messageCount      = 60_000
	// skew is the Zipf exponent: the conversation of rank r gets a share proportional to 1/r^skew.
	skew = 1.05
	// groups is the share of conversations with more than two members.
	groups = 0.3
	// retried is the share of messages that are resent, one to three times each.
	retried = 0.05
	day     = 24 * time.Hour
)

// ChatTrace returns a synthetic day of chat traffic, which is the same in every call.
func ChatTrace() *Trace {
	rng := rand.New(rand.NewPCG(seed, 0))
	t := &Trace{Conversations: conversations(rng)}
	for i, n := range sizes() {
		t.Sends = append(t.Sends, talk(rng, i, n, t.Conversations[i].Members)...)
	}
	number(t)
	t.Sends = append(t.Sends, retries(rng, t.Sends)...)
	sortByTime(t.Sends)
	return t
}

// conversations generates conversations, named si_A_B for two people and sg_N for a group.
func conversations(rng *rand.Rand) []Conversation {
	var out []Conversation
	seen := map[string]bool{}
	for len(out) < conversationCount {
		c := Conversation{Members: 2}
		if rng.Float64() < groups {
			c.Name = fmt.Sprintf("sg_%d", 100_000+rng.IntN(900_000))
			// Most groups are small, a few have hundreds of members.
			c.Members = 3 + int(math.Min(497, 4/math.Pow(rng.Float64(), 0.8)))
		} else {
			a, b := 10_000+rng.IntN(50_000), 10_000+rng.IntN(50_000)
			c.Name = fmt.Sprintf("si_%d_%d", min(a, b), max(a, b))
		}
		if !seen[c.Name] {
			seen[c.Name] = true
			out = append(out, c)
		}
	}
	return out
}

// sizes distributes the messages over the conversations by Zipf's law, with at least one each.
func sizes() []int {
	weight, sum := make([]float64, conversationCount), 0.0
	for i := range weight {
		weight[i] = math.Pow(float64(i+1), -skew)
		sum += weight[i]
	}
	out, left := make([]int, conversationCount), messageCount-conversationCount
	given := 0
	for i, w := range weight {
		out[i] = 1 + int(w/sum*float64(left))
		given += out[i]
	}
	out[0] += messageCount - given
	return out
}

// talk spreads a conversation's n messages over the day, in bursts of quick replies separated by
// idle periods.
func talk(rng *rand.Rand, conversation, n, members int) []Send {
	var out []Send
	for n > 0 {
		burst := min(n, 1+int(rng.ExpFloat64()*8))
		n -= burst
		at := start(rng)
		for range burst {
			out = append(out, Send{At: at, Conversation: conversation, Sender: rng.IntN(members)})
			at += time.Duration(rng.ExpFloat64() * float64(3*time.Second))
		}
	}
	return out
}

// start picks the start time of a burst. Bursts are twice as likely in the busiest hour as on
// average, and rare at night.
func start(rng *rand.Rand) time.Duration {
	for {
		x := rng.Float64()
		busy := 0.5 + 0.5*math.Sin(2*math.Pi*(x-0.4))
		if rng.Float64() < 0.03+busy {
			return time.Duration(x * float64(day))
		}
	}
}

func sortByTime(s []Send) {
	for i := range s {
		s[i].At = s[i].At.Truncate(time.Millisecond)
	}
	slices.SortStableFunc(s, func(a, b Send) int { return cmp.Compare(a.At, b.At) })
}

func number(t *Trace) {
	sortByTime(t.Sends)
	for i := range t.Sends {
		t.Sends[i].Message = i
		t.Conversations[t.Sends[i].Conversation].Messages++
	}
	t.Messages = len(t.Sends)
}

// retries generates the messages that clients send again because they received no reply. The delay
// is random, so some retries race with the original message.
func retries(rng *rand.Rand, sent []Send) []Send {
	var out []Send
	for _, s := range sent {
		if rng.Float64() >= retried {
			continue
		}
		for n := 1 + rng.IntN(3); n > 0; n-- {
			s.Retry = true
			s.At += time.Duration(rng.ExpFloat64() * float64(2*time.Second))
			out = append(out, s)
		}
	}
	return out
}
