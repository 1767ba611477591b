package backup

import "io"

// roomStep is how much a backup may write between two checks of the free space.
const roomStep = 1 << 20

// roomWriter fails as soon as the disk has no room for more. A backup's size is not known in advance, and
// the store's own files grow meanwhile.
type roomWriter struct {
	w     io.Writer
	check func(bytes uint64) error
	// left is the part of the last checked amount that has not been written.
	left int
}

// claim makes sure that there is room for n more bytes.
func (r *roomWriter) claim(n int) error {
	if r.check == nil || n <= r.left {
		return nil
	}
	step := max(n, roomStep)
	if err := r.check(uint64(step)); err != nil {
		return err
	}
	r.left = step
	return nil
}

func (r *roomWriter) Write(b []byte) (int, error) {
	if err := r.claim(len(b)); err != nil {
		return 0, err
	}
	r.left -= len(b)
	return r.w.Write(b)
}
