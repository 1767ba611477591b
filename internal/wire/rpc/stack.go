package rpc

// callStackBytes is enough stack for a call to pass through Kitex and the request pipeline.
const callStackBytes = 12 << 10

// growStack gives the goroutine its whole stack at once. Kitex starts a goroutine for nearly every call.
// Go would double its stack several times, and would each time adjust every frame on it.
//
//go:noinline
func growStack(index int) byte {
	var frame [callStackBytes]byte
	return frame[index]
}
