package admission

import "time"

// Budget limits the requests that an SDK adds because a Set is slow or busy: prompt retries, second
// attempts and route polls. Its reserve covers a failover. Beyond that they are a tenth of the
// answered requests, plus two a second. While the Set says that it is congested, there are none.
//
// The zero value is full. A Budget is not safe for concurrent use.
type Budget struct {
	// spent lies between 0 and budgetMax, and was last reduced for the passing of time at refilled.
	spent    float64
	refilled time.Time
	// congested is when the Set last said so.
	congested time.Time
}

// Freeze records that the Set is congested.
func (b *Budget) Freeze(now time.Time) { b.congested = now }

// Thaw undoes Freeze.
func (b *Budget) Thaw() { b.congested = time.Time{} }

// Earn records an answered request.
func (b *Budget) Earn() { b.spent = max(b.spent-budgetPerReply, 0) }

// Spend reports whether one more request may be sent, and if so counts it.
func (b *Budget) Spend(now time.Time) bool { return b.spendUpTo(budgetMax, now) }

// SpendSpare is like Spend, but leaves half of the reserve to second attempts, which a failover needs.
func (b *Budget) SpendSpare(now time.Time) bool { return b.spendUpTo(budgetMax/2, now) }

func (b *Budget) spendUpTo(limit float64, now time.Time) bool {
	b.spent = max(b.spent-now.Sub(b.refilled).Seconds()*budgetPerSecond, 0)
	b.refilled = now
	if b.spent+1 > limit || now.Sub(b.congested) < congestedFor {
		return false
	}
	b.spent++
	return true
}
