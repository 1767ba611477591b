//go:build unix

package prefetch

import (
	"os"
	"runtime/debug"
	"syscall"
	"testing"
)

func TestUnreadableMemoryCausesNoFault(t *testing.T) {
	memory, err := syscall.Mmap(-1, 0, os.Getpagesize(), syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			t.Errorf("a prefetch read the memory: %v", fault)
		}
		if err := syscall.Munmap(memory); err != nil {
			t.Error(err)
		}
	}()
	Line(&memory[1])
	for _, length := range []int{0, 1, 64, 65, len(memory) - 1} {
		Bytes(memory[1:][:length])
	}
}
