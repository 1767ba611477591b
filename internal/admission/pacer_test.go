package admission

import (
	"testing"
	"time"
)

// pacedJob runs a Pacer on a simulated clock.
type pacedJob struct {
	Pacer
	now time.Time
}

const jobStep = 4 * time.Millisecond

// run returns how long the job pauses in some steps, if each pause ends late by lag.
func (j *pacedJob) run(steps int, lag time.Duration) (paused time.Duration) {
	for range steps {
		j.now = j.now.Add(jobStep)
		for pause := j.Worked(jobStep); pause > 0 && paused < time.Hour; pause = j.Paused(j.now, pause, pause+lag) {
			j.now = j.now.Add(pause + lag)
			paused += pause + lag
		}
	}
	return paused
}

func TestJobGivesWayOnlyWhileTheCPUIsShortAndNeverStarves(t *testing.T) {
	const steps, timerSlack, lag = 1000, time.Millisecond, 10 * time.Millisecond
	job := pacedJob{now: time.Unix(1, 0)}
	for surge := range 2 {
		if paused := job.run(steps, timerSlack); paused != steps*(jobStep+timerSlack) {
			t.Errorf("before surge %d, it paused for %v", surge, paused)
		}
		if paused := job.run(1, lag); paused < giveWayMax || paused > giveWayMax+lag {
			t.Errorf("at the start of surge %d, it paused for %v", surge, paused)
		}
		if pause := job.run(steps, lag) / steps; pause < pauseFactorMax*jobStep || pause > pauseFactorMax*jobStep+lag {
			t.Errorf("during surge %d, it paused for %v after each step", surge, pause)
		}
		if paused := job.run(1, 0); paused <= jobStep {
			t.Errorf("one punctual pause ended surge %d", surge)
		}
		job.run(10, 0)
	}
}

func TestJobDoesNotPauseForItsWaitForTheDisk(t *testing.T) {
	if pause := new(Pacer).Worked(time.Second); pause != pauseMax {
		t.Errorf("it pauses for %v", pause)
	}
}
