package ids

import "errors"

// For errors.Is. No id was made with any of them.
var (
	// ErrInvalid: a text or number that is no id, or a wrong argument.
	ErrInvalid = errors.New("invalid")
	// ErrOutOfReach: a time for which no ids can be made (any more).
	ErrOutOfReach = errors.New("time out of range")
	// ErrUsedUp: all that there is for this time has been given out.
	ErrUsedUp = errors.New("used up")
	// ErrClosed: the generator was closed.
	ErrClosed = errors.New("closed")
)
