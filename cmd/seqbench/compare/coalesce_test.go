package main

import (
	"reflect"
	"slices"
	"strconv"
	"sync"
	"testing"
)

func TestEachCallerInMergedBatchGetsItsOwnNumbers(t *testing.T) {
	for _, senders := range []int{1, overlappingBatches} {
		checkMergedBatches(t, senders)
	}
}

func checkMergedBatches(t *testing.T, senders int) {
	var box sandbox
	defer box.close()
	d := coalesceOver(&box, senders, func(names []string, numbers []uint64) error {
		for i, name := range names {
			numbers[i], _ = strconv.ParseUint(name, 10, 64)
		}
		return nil
	})
	var wg sync.WaitGroup
	for n := range uint64(200) {
		wg.Go(func() {
			got := make([]uint64, 2)
			err := d([]string{strconv.FormatUint(n, 10), strconv.FormatUint(n+1000, 10)}, got)
			if err != nil || !slices.Equal(got, []uint64{n, n + 1000}) {
				t.Errorf("caller %d: %v, %v", n, got, err)
			}
		})
	}
	wg.Wait()
}

func TestDuplicateNamesAreSplitIntoSeparateGroups(t *testing.T) {
	got := splitDuplicates([]string{"a", "b", "a", "c", "a", "b"})
	if want := [][]int{{0, 1, 3}, {2, 5}, {4}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
