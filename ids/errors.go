package ids

import "errors"

// Test for these errors with errors.Is. A call that returns one of them generated no ID.
var (
	// ErrInvalid reports a malformed ID or an invalid argument.
	ErrInvalid = errors.New("invalid")
	// ErrOutOfReach reports a time outside the range for which IDs can be generated.
	ErrOutOfReach = errors.New("time out of range")
	// ErrUsedUp reports that all worker numbers or slots for the requested time are taken.
	ErrUsedUp = errors.New("used up")
	// ErrClosed reports that the generator was closed.
	ErrClosed = errors.New("closed")
)
