package main

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// delayMax is the longest added round trip or sync time.
const delayMax = time.Second

// delays makes the machine behave like several with network disks. They apply to all systems alike.
type delays struct {
	roundTrip, sync time.Duration
}

// A delayLine runs functions in order, each a fixed time after it was added. Go's timers are accurate
// only to a millisecond, so it uses one of the kernel's.
type delayLine struct {
	delay time.Duration
	queue chan delayed
	fd    int
	timer *os.File
}

type delayed struct {
	due time.Time
	run func()
}

// newDelayLine returns a line that lasts as long as the process.
func newDelayLine(delay time.Duration) (*delayLine, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a timer: %w", err)
	}
	l := &delayLine{delay: delay, queue: make(chan delayed, 1<<14), fd: fd, timer: os.NewFile(uintptr(fd), "timer")}
	go func() {
		for d := range l.queue {
			if err := l.sleepUntil(d.due); err != nil {
				panic(err) // The results would claim a delay that they do not have.
			}
			d.run()
		}
	}()
	return l, nil
}

func (l *delayLine) add(run func()) { l.queue <- delayed{time.Now().Add(l.delay), run} }

func (l *delayLine) sleepUntil(due time.Time) error {
	left := time.Until(due)
	if left <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(l.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(left.Nanoseconds())}, nil); err != nil {
		return fmt.Errorf("set a timer: %w", err)
	}
	_, err := l.timer.Read(make([]byte, 8))
	return err
}
