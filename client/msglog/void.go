package msglog

import (
	"context"
	"database/sql"
	"slices"
)

// All readers void absent numbers with Log.void. They differ in what they do if a writer has locked one:
// Read and Follow wait for it, and the readers of many conversations try the others (vacancies.go).

// long reports whether absent numbers need the placeholders of a long gap.
func (s span) long() bool { return s.last-s.seq >= fenceWidth }

// rows returns how many placeholders void the numbers.
func (s span) rows() int { return int(min(s.last-s.seq, fenceWidth)) + 1 }

// void marks runs of absent numbers as unused, all or none. A short run leaves the rows alone that have
// appeared in it. A long one must end at a number that seqsvr issued, and is voided as by that number's writer.
func (l *Log) void(ctx context.Context, absent []span) error {
	sorted := slices.SortedFunc(slices.Values(absent), func(a, b span) int { return a.compare(b.position) })
	var numbers []span
	var ends []*ticket
	inFirstConversation := sorted[0]
	for _, run := range sorted {
		if run.conversation == inFirstConversation.conversation {
			inFirstConversation.last = run.last
		}
		if run.long() {
			ends = append(ends, &ticket{position: position{run.conversation, run.last}, voidGap: true})
		} else {
			numbers = append(numbers, following(run.conversation, run.seq-1, int64(run.rows()))...)
		}
	}
	return l.writeVoids(ctx, func(tx *sql.Tx) error {
		if err := l.failIfLocked(ctx, tx, inFirstConversation); err != nil {
			return err
		}
		if err := l.insertVoids(ctx, tx, numbers, l.dialect.ignoreConflicts); err != nil || len(ends) == 0 {
			return err
		}
		return l.insert(ctx, tx, ends)
	})
}

// voidWhenUnlocked voids ascending runs of one conversation. On success at least the first number has a row.
//
// If a writer has inserted that row but not committed it, one reader polls, and the others wait
// for that reader.
func (l *Log) voidWhenUnlocked(ctx context.Context, absent []span) error {
	first := absent[0].position
	waiting, leave, err := enter(ctx, semaphoreKey{l.db, absentSemaphore, l.cfg.Table, first.conversation, first.seq}, 1)
	if err != nil {
		return err
	}
	defer leave()
	if waiting.done.Load() {
		return nil
	}
	err = l.retry(ctx, func() error {
		_, leave, err := enter(ctx, semaphoreKey{l.db, voidSemaphore, l.cfg.Table, first.conversation, 0}, 1)
		if err != nil {
			return err
		}
		defer leave()
		err = l.void(ctx, absent)
		// A lock on a later number must not keep the reader from the messages before it.
		absent = []span{{first, first.seq}}
		return err
	})
	waiting.done.Store(err == nil)
	return err
}

// writeVoids runs one void attempt. A hung fan-out can block a reader in each of its conversations,
// so all attempts together get only a part of the pool.
func (l *Log) writeVoids(ctx context.Context, statements func(*sql.Tx) error) error {
	_, leave, err := enter(ctx, semaphoreKey{db: l.db, kind: allVoidsSemaphore}, l.voidsMax())
	if err != nil {
		return err
	}
	defer leave()
	return l.write(ctx, statements, nil)
}

// failIfLocked spares MySQL 8 its shortest lock wait of a second, during which the void attempts of
// other conversations would queue. Older versions and MariaDB ignore the comment.
func (l *Log) failIfLocked(ctx context.Context, tx *sql.Tx, absent span) error {
	if l.cfg.Dialect != MySQL {
		return nil
	}
	const query = "SELECT COUNT(*) FROM $T WHERE conversation = ? AND seq BETWEEN ? AND ? /*!80001 FOR UPDATE NOWAIT */"
	return tx.QueryRowContext(ctx, l.sql(query), absent.conversation, absent.seq, absent.last).Scan(new(int))
}
