package traffic

import "time"

// pauseMin keeps a low threshold from waking an idle node often, and from reporting the scheduler's jitter.
const pauseMin = 50 * time.Millisecond

// pauseWatch finds the pauses of the process by a timer that fires late. It is the only trace of a
// pause for the requests that waited in their sockets meanwhile, because those are quick once they are read.
type pauseWatch struct {
	threshold time.Duration
	timer     *time.Timer
	due       time.Time
	// from and to bound the latest pause.
	from, to time.Time
}

func (w *pauseWatch) start(threshold time.Duration, tick func()) {
	w.threshold = max(threshold, pauseMin)
	w.due = time.Now().Add(w.interval())
	w.timer = time.AfterFunc(w.interval(), tick)
}

// interval is also the most by which a pause is underestimated.
func (w *pauseWatch) interval() time.Duration { return w.threshold / 2 }

// check returns the length of a pause that has just ended, or 0.
func (w *pauseWatch) check(now time.Time) (paused time.Duration) {
	late := now.Sub(w.due)
	if late < 0 {
		return 0
	}
	if late >= w.threshold {
		w.from, w.to, paused = w.due, now, late
	}
	w.due = now.Add(w.interval())
	w.timer.Reset(w.interval())
	return paused
}

// overlap returns how much of the latest pause lies between two times.
func (w *pauseWatch) overlap(from, to time.Time) time.Duration {
	if !w.to.After(from) {
		return 0
	}
	return max(0, w.to.Sub(w.from)-max(0, from.Sub(w.from))-max(0, w.to.Sub(to)))
}
