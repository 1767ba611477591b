package arena

import "github.com/seqsvr/seqsvr/internal/terms"

// A cell can hold a small reservation together with the gap before it, which no caller has seen yet.
// After a machine loss, millions of keys are in this state until their next number.
//
//	word 0: [0:1][checksum with gapBit:15][length of the gap:40][reserved numbers:8]
//	word 1: [parity:1][max:63]
//
// For all methods but Gap, such a cell is uninitialized, so it issues nothing without its gap. Every
// change begins by resetting max, which drops the reservation. That is always safe, because it has
// issued nothing and the stores know the gap.
const (
	gapBit          = 1 << (valueBits + 2)
	gapReservedBits = 8
	gapReservedMax  = 1<<gapReservedBits - 1
	gapLengthMax    = valueMask >> gapReservedBits
)

func sealGap(value, salt uint64) uint64 {
	value &= valueMask
	return check15(value|gapBit, salt)<<valueBits | value
}

func isGap(w, salt uint64) bool { return w == sealGap(w, salt) }

// SetGap gives an uninitialized cell the numbers after floor up to bound, or the first 255 of them. They
// follow the gap from..floor. SetGap reports false, and changes nothing, if the cell has a reservation or
// is closed, or if the gap has 2^40 numbers or more.
func (c Cell) SetGap(from, floor, bound terms.Seq) bool {
	if from == 0 || from > floor || floor >= bound || floor-from >= gapLengthMax {
		return false
	}
	defer c.lock().Unlock()
	if w := c.w[0].Load(); w == 0 || w&flagBit != 0 || c.w[1].Load() != maxUnknown {
		return false
	}
	c.forgetGapEnd()
	reserved := min(bound-floor, gapReservedMax)
	c.setCur(sealGap(uint64((floor-from+1)<<gapReservedBits|reserved), c.salt))
	c.setMax(sealMax(uint64(floor + reserved)))
	return true
}

// Gap returns what SetGap has stored, or zeros if the cell has changed since.
func (c Cell) Gap() (from, floor, bound terms.Seq) {
	w := c.w[0].Load()
	bound = terms.Seq(c.w[1].Load() & maxMask)
	if !isGap(w, c.salt) || bound == 0 || c.w[0].Load() != w {
		return 0, 0, 0
	}
	floor = bound - terms.Seq(w&gapReservedMax)
	return floor - terms.Seq(w&valueMask>>gapReservedBits) + 1, floor, bound
}

// dropGap precedes any change of word 0, which would otherwise take the gap's max for its own. The
// caller must hold the cell's lock.
func (c Cell) dropGap() {
	if isGap(c.w[0].Load(), c.salt) {
		c.setMax(maxUnknown)
	}
}
