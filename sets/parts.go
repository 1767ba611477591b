package sets

// A migration moves its keys one chunk at a time. OpenPart starts a chunk. Either CommitPart or
// AbortPart then decides its outcome, which never changes; the source and target Sets rely only on
// that. EndPart may be called only after both Sets have acknowledged the outcome, so that no Set
// works on two chunks of a migration at once.

// OpenPart starts the next chunk of a migration. The range r must begin where the last committed
// chunk ended. The chunk number p must be the previous chunk's number plus one.
func (d *Directory) OpenPart(id MoveID, p Part, r Range) error {
	m, err := d.runningMove(id)
	if err != nil {
		return err
	}
	switch {
	case m.PartState == PartOpen && m.Part == p && m.PartRange == r:
		return nil
	case m.State != MoveRunning:
		return refuseEnded(&m)
	case m.PartState != PartNone:
		return m.refuse(p, "it cannot be opened before the current part has ended")
	case p != m.Part+1:
		return m.refuse(p, "parts are opened in order")
	}
	want := m.Left()[0]
	if r.Space != want.Space || r.Lo != want.Lo || r.Lo > r.Last || r.Last > want.Last {
		return refuse("part %s of move %d: it must begin where %s does and end in it", r, id, want)
	}
	m.Part, m.PartRange, m.PartState = p, r, PartOpen
	d.put(m)
	return nil
}

// CommitPart irreversibly assigns a migration chunk's keys to the target Set. The caller must first
// verify that the source Set can no longer change those keys, and that both Sets report the same
// checksum for them.
func (d *Directory) CommitPart(id MoveID, p Part, keys, checksum uint64, frozenUS uint32) error {
	m, err := d.moveWithChunk(id, p)
	if err != nil {
		return err
	}
	switch m.PartState {
	case PartCommitted:
		return nil
	case PartOpen:
	default:
		return m.refuse(p, "it cannot be committed")
	}
	next, err := d.Map.Give(m.PartRange, m.From, m.To)
	if err != nil {
		return err
	}
	m.PartState = PartCommitted
	m.Parts++
	m.Keys += keys
	m.Checksum += checksum
	m.Frozen.observe(frozenUS)
	d.Map = next
	d.put(m)
	return nil
}

// AbortPart records that the chunk will never be committed.
func (d *Directory) AbortPart(id MoveID, p Part, reason string) error {
	m, err := d.moveWithChunk(id, p)
	if err != nil {
		return err
	}
	switch m.PartState {
	case PartAborted:
		return nil
	case PartOpen:
	default:
		return m.refuse(p, "it cannot be aborted")
	}
	m.PartState = PartAborted
	m.Reason = truncateReason(reason)
	d.put(m)
	return nil
}

// EndPart finishes a migration chunk after the source and target Sets have acknowledged its commit
// or abort. Finishing the last chunk ends the migration.
func (d *Directory) EndPart(id MoveID, p Part, nowMS int64) error {
	if m, ok := d.Move(id); ok && m.Part == p && m.PartState == PartNone && p != 0 {
		return nil
	}
	m, err := d.moveWithChunk(id, p)
	if err != nil {
		return err
	}
	switch m.PartState {
	case PartCommitted:
		m.advance(m.PartRange)
		if m.State == MoveRunning {
			m.Reason = ""
		}
	case PartAborted:
	default:
		return m.refuse(p, "it is neither committed nor aborted")
	}
	m.PartState = PartNone
	switch {
	case m.At == len(m.Ranges):
		m.State, m.EndedMS = MoveDone, nowMS
	case m.State == MoveAborting:
		m.State, m.EndedMS = MoveAborted, nowMS
	}
	d.put(m)
	return nil
}

// AbortMove ends a migration early. Committed chunks stay with the target Set. An uncommitted chunk
// is aborted.
func (d *Directory) AbortMove(id MoveID, reason string, nowMS int64) error {
	m, err := d.runningMove(id)
	if err != nil {
		return err
	}
	if m.State == MoveAborting {
		return nil
	}
	m.State, m.Reason = MoveAborting, truncateReason(reason)
	switch m.PartState {
	case PartOpen:
		m.PartState = PartAborted
	case PartNone:
		m.State, m.EndedMS = MoveAborted, nowMS
	}
	d.put(m)
	return nil
}

// Verdict reports whether a migration chunk was committed or aborted, or VerdictOver if that is no
// longer recorded. An abort stays recorded until the next chunk starts or the migration is deleted.
func (d *Directory) Verdict(id MoveID, p Part) Verdict {
	m, listed := d.Move(id)
	switch {
	case id == 0 || p == 0 || id > d.LastMove:
		return VerdictOpen
	case !listed || p < m.Part:
		return VerdictOver
	case p > m.Part:
		return VerdictOpen
	}
	switch m.PartState {
	case PartOpen:
		return VerdictOpen
	case PartCommitted:
		return VerdictCommitted
	case PartNone:
		if m.At == len(m.Ranges) || m.Ranges[m.At].Space != m.PartRange.Space || m.Next != m.PartRange.Lo {
			return VerdictOver // the migration has moved past this chunk, so it was committed
		}
	}
	return VerdictAborted
}

func (d *Directory) runningMove(id MoveID) (Move, error) {
	m, ok := d.Move(id)
	if !ok {
		return Move{}, RefuseUnknownMove(id)
	}
	if m.Over() {
		return Move{}, refuseEnded(&m)
	}
	return m, nil
}

func (d *Directory) moveWithChunk(id MoveID, p Part) (Move, error) {
	m, err := d.runningMove(id)
	if err != nil {
		return Move{}, err
	}
	if m.Part != p || m.PartState == PartNone {
		return Move{}, m.refuse(p, "it is not the current part")
	}
	return m, nil
}

func (m *Move) refuse(p Part, want string) error {
	return refuse("part %d of move %d: %s; the current part is %d, which is %s", p, m.ID, want, m.Part, m.PartState)
}

func truncateReason(reason string) string { return reason[:min(len(reason), ReasonBytesMax)] }
