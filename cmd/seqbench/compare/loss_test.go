package main

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnOutageShowsAsAnEmptySecondAndThenAsLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		series, err := recordSeconds(t.Context(), &options{callers: 4, users: 10}, func(_ []string, numbers []uint64) error {
			if time.Since(began)/time.Second == 1 {
				return errors.New("no leader")
			}
			numbers[0] = 2
			return nil
		})
		if err != nil || series[0] != (second{lossRate, 0}) || series[1] != (second{}) || series[2].Numbers != 2*lossRate || series[2].P99 < 970 {
			t.Errorf("%v, %v", series, err)
		}
	})
}
