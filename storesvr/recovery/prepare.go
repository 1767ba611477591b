package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"
)

// Prepare returns a plan whose copies have all been read in full and verified. It keeps downloads in the scratch
// directory until the survey is closed.
//
// Decide plans from the heads of the copies, which hold only metadata, so a copy that it chooses may prove to be
// damaged. Prepare then marks that copy as unreadable, and decides again.
//
// Decide may also refuse to make a plan, with an error that advises the operator what to do. If that advice relies on
// certain copies, Prepare verifies them before it returns the error, and decides again if any is damaged.
func Prepare(ctx context.Context, s *Survey, q Request, scratch string) (*Plan, error) {
	for ctx.Err() == nil {
		p, err := Decide(s.Copies, q)
		var advice *adviceError
		switch {
		case errors.As(err, &advice):
			if s.verifyAll(ctx, advice.reliesOn, "") {
				return nil, err
			}
		case err != nil:
			return nil, err
		case s.verifyAll(ctx, filter(p.Visible, p.isRead), scratch):
			// The heads cannot show a rollback that has left no trace in them, so the merge gets every copy that was read.
			p.Load = filter(p.Visible, p.isRead)
			if err := cmp.Or(p.checkSpaces(), p.carryJournal(ctx, s.homes), p.checkLogins()); err != nil {
				return nil, err
			}
			p.carryMargins()
			return p, nil
		}
	}
	return nil, ctx.Err()
}

// isRead reports whether Prepare reads a copy in full. A copy in a bucket is read only if the plan loads it. A local
// copy is always read, because reading it costs little.
func (p *Plan) isRead(c *Copy) bool { return !c.remote() || slices.Contains(p.Load, c) }

// verifyAll reads each of the copies that has not been verified yet, and records any failure in the copy's Err. It
// reports whether all of them are intact.
func (s *Survey) verifyAll(ctx context.Context, all []*Copy, scratch string) (intact bool) {
	intact = true
	for _, c := range all {
		if c.Checksum == "" {
			if c.Err = ctx.Err(); c.Err == nil {
				c.Err = c.verify(ctx, s.Notes, scratch)
			}
			intact = intact && c.Err == nil
		}
	}
	return intact
}

// Close removes the downloads.
func (s *Survey) Close() {
	for _, c := range s.Copies {
		discard(c.download)
		c.download = nil
	}
}
