package admission

import "time"

// Pacer decides how long a background job pauses between its steps. Normally a pause is as long as the
// step. A pause that ends late shows that the CPU is short, and the job then gives way, but never for
// so long that it starves.
//
// The zero value is ready. A Pacer is not safe for concurrent use.
type Pacer struct {
	// owed is the time that the job has paused beyond pauseFactorMax times its work, up to giveWayMax.
	owed time.Duration
	// wokeLate is when a pause last ended late.
	wokeLate time.Time
}

// Worked records a step, and returns the pause that follows it.
func (p *Pacer) Worked(took time.Duration) (pause time.Duration) {
	pause = min(took, pauseMax) // A longer step has mostly waited, for a disk or a processor.
	p.owed = max(p.owed-pauseFactorMax*pause, 0)
	return pause
}

// Paused records a pause that has just ended. It returns a further one, or 0 if the job should go on.
func (p *Pacer) Paused(now time.Time, planned, took time.Duration) (pause time.Duration) {
	p.owed = min(p.owed+took, giveWayMax)
	if took-planned > congestedDelay {
		p.wokeLate = now
	}
	if now.Sub(p.wokeLate) > giveWayFor {
		return 0
	}
	return min(giveWayMax-p.owed, pauseMax)
}
