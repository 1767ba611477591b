package memory

import (
	"github.com/pbnjay/memory"
)

// MachineBytes returns the memory of the machine, or the limit of this process's container if that is
// less. It returns 0 if neither is known.
func MachineBytes() uint64 {
	total := memory.TotalMemory()
	if limit, _ := CgroupLimit(); limit != 0 && (total == 0 || limit < total) {
		return limit
	}
	return total
}

// ForMachine returns the default budget in MB for a machine with the given memory in bytes. It is a
// third, which leaves room for the page cache and a default arena. It is less if an arena of arenaMB
// needs more than half of the memory.
func ForMachine(bytes uint64, arenaMB int) int {
	mb := int(bytes >> 20)
	return min(max(min(mb/3, (mb-arenaMB)*2/3), DefaultMB), MaxMB)
}
