package redis

import (
	"context"
	"io"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

func TestStopFinishesInFlightCommand(t *testing.T) {
	s, l := start(t, Config{})
	c := newClient(t, s, goredis.Options{})
	idle := raw(t, s)
	got := make(chan error, 1)
	go func() { got <- c.Incr(context.Background(), "667").Err() }()
	<-l.entered
	stopped := make(chan error, 1)
	go func() { stopped <- s.Stop(context.Background()) }()
	if _, err := io.ReadAll(idle); err != nil {
		t.Errorf("idle connection: %v", err)
	}
	select {
	case <-stopped:
		t.Fatal("stopped with a command under way")
	default:
	}
	close(l.block)
	if err := <-got; err != nil {
		t.Errorf("the command under way: %v", err)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

func TestStopGivesUpWhenItsContextEnds(t *testing.T) {
	s, l := start(t, Config{})
	c := newClient(t, s, goredis.Options{})
	got := make(chan error, 1)
	go func() { got <- c.Incr(context.Background(), "667").Err() }()
	<-l.entered
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := s.Stop(ctx); err == nil {
		t.Error("a clean stop with a command stuck")
	}
	if err := <-got; err == nil {
		t.Error("the stuck command succeeded")
	}
}
