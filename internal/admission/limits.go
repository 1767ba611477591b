package admission

import "time"

// Class is a kind of work.
type Class uint8

// These are the classes, in order of priority.
const (
	Allocation Class = iota
	Read
	Routes
	Handshake
	// unread is input that is still in its socket. It is delayed, but never refused.
	unread
)

// Where classes compete, each gets a share in inverse proportion to its price, so none starves.
var classes = [...]struct {
	name  string
	price int64
}{
	Allocation: {"allocation", 1},
	Read:       {"read", 4},
	Routes:     {"routes", 16},
	Handshake:  {"handshake", 1},
	unread:     {"incoming", 1},
}

func (c Class) String() string { return classes[c].name }

// The window of a node for its stores, in keys.
const (
	storeLeast   = 256
	storeInitial = 2048
	storeMost    = 1 << 16
	// While nothing queues, the window has room for storeRate keys a second at the delay of the stores, up
	// to storeWideMax. That holds a burst of 10,000 keys beside other traffic.
	storeRate    = 100_000
	storeWideMax = 1 << 14
	// storeTarget is a delay that never counts as queueing. It lies below clientTarget, so that a surge
	// leaves a short queue at the node, which keeps the stores busy.
	storeTarget = 75 * time.Millisecond
)

// The timing of the windows.
const (
	// reviewEvery is how often a window may grow while work waits and no answer arrives.
	reviewEvery = 25 * time.Millisecond
	// roundMin is the shortest time over which delays are averaged.
	roundMin = 25 * time.Millisecond
	// trialRounds is how often a StoreWindow shrinks before it concludes that the delay is not of its making.
	trialRounds = 4
	// forgetAfter is the idle time after which a StoreWindow starts afresh.
	forgetAfter = 10 * time.Second
	// Congestion lasts for congestedFor after a refusal, or after work has queued for congestedDelay.
	congestedDelay = 5 * time.Millisecond
	congestedFor   = time.Second
	// storesSilentAfter is the silence from which a node no longer blames timeouts on overload. A
	// client's next attempt there may take 1.1 s, and a failover must end within 2 s.
	storesSilentAfter = 750 * time.Millisecond
)

// The queue.
const (
	// spareKeys may be at the stores beyond the window, for flows that have no queue.
	spareKeys = 32
	// progressGapMax is the most that the time between two completions counts as queueing.
	progressGapMax = 100 * time.Millisecond
	// A queue that has not been empty for burstMax holds a surge. Work with an unknown deadline then
	// waits for at most surgeWaitMax, because common clients give up after a second.
	burstMax     = time.Second
	surgeWaitMax = 500 * time.Millisecond
)

// The retry budget, in requests.
const (
	budgetMax       = 20
	budgetPerSecond = 2
	budgetPerReply  = 0.1
)

// The CPU.
const (
	// lagProbeEvery is how often a node that has requests measures its scheduling delay.
	lagProbeEvery = 10 * time.Millisecond
	// lagMax is the scheduling delay from which requests take turns. Turns cost CPU too, so it lies above
	// the few time slices that a process waits on a shared processor.
	lagMax = 20 * time.Millisecond
	// A request costs as much CPU as requestCost keys, and turnCost may be runnable for each processor.
	requestCost = 64
	turnCost    = 512
	// For each processor, socketTurns connections may be about to read. While the scheduling delay still
	// exceeds lagTolerated, each turn lasts for socketRest.
	socketTurns  = 2
	socketRest   = time.Millisecond
	lagTolerated = lagMax / 2
	// socketWaitMax bounds a connection's wait, which the timeouts of its requests do not include.
	socketWaitMax = 500 * time.Millisecond
	// A connection's first freeReads take no turn. They cover a handshake and a health probe.
	freeReads = 8
	// A processor starts a handshake every handshakeRest, which is a few times what one costs. The rest
	// grows by handshakeRestPerLag times the scheduling delay beyond lagTolerated, up to handshakeRestMax.
	handshakeRest       = 2 * time.Millisecond
	handshakeRestPerLag = 16
	handshakeRestMax    = 50 * time.Millisecond
	// A processor of a congested node answers one poll for routes every pollRest.
	pollRest = 100 * time.Millisecond
	// handshakeWaitMax bounds the wait for a handshake.
	handshakeWaitMax = 10 * time.Second
	// uploadsMax bounds the large HTTP bodies that are being read, and so their memory.
	uploadsMax = 64
)

// Background jobs.
const (
	// pauseMax is the longest single pause.
	pauseMax = 20 * time.Millisecond
	// A job gives way until its pauses have ended on time for giveWayFor.
	giveWayFor = 200 * time.Millisecond
	// It does so for at most giveWayMax, which outlasts the checkpoint that starts with a snapshot. From
	// then on, it pauses pauseFactorMax times as long as it works.
	giveWayMax     = 2 * time.Second
	pauseFactorMax = 12
)

// A node is overloaded if, in overloadedSeconds of the last historySeconds, it has refused work or
// work has queued for overloadedDelay.
const (
	historySeconds    = 10
	overloadedSeconds = 5
	overloadedDelay   = 50 * time.Millisecond
)
