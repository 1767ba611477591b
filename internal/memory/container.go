package memory

// A container's memory holds the arena, the Go runtime's memory and a reserve. The Helm chart repeats these rules.
const (
	// reserveMB is for the memory that the runtime does not count: the program's code, the kernel's buffers and tables,
	// and pages that wait to be written to disk. A large runtime needs another 1/reserveShare of its size, by which it
	// can exceed its limit during a collection.
	reserveMB    = 64
	reserveShare = 16
	// An AllocSvr needs allocFixedMB for its connections and requests, and 1/arenaIndexShare of its arena's size for
	// the indexes of the keys and request IDs.
	allocFixedMB    = 128
	arenaIndexShare = 3
)

// leastRuntimeMB is the memory that the tiers may keep in use, with room for garbage.
func leastRuntimeMB(arenaMB, storeMB int) int {
	return storeMB + allocFixedMB + arenaMB/arenaIndexShare
}

// ContainerMB returns the least memory limit for a node with the given arena and store budget.
func ContainerMB(arenaMB, storeMB int) int {
	return arenaMB + leastRuntimeMB(arenaMB, storeMB) + reserveMB
}

// StoreContainerMB is like ContainerMB for a process that has only a store.
func StoreContainerMB(storeMB int) int { return storeMB + reserveMB }

// RuntimeMB returns the memory limit for the Go runtime of a node in a container. It is never less than the tiers
// need, even if the container is too small for that. The collector would otherwise run all the time, and the node
// would lose its rate and its lease while the arena still has room to spare.
func RuntimeMB(containerMB, arenaMB, storeMB int) int {
	least := leastRuntimeMB(arenaMB, storeMB)
	available := containerMB - arenaMB - reserveMB
	return max(least, available-available/reserveShare)
}
