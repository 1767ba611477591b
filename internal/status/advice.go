package status

// These name the procedures of the manual. A store cannot tell how it is deployed, so advice names no binary.
const (
	// RecoveryRunbook is for a Set whose stores have lost their quorum or their data, or have been rolled back.
	RecoveryRunbook = `"Recover lost data" in docs/operate/recovery.md`
	NoBackupRunbook = `"There is no backup" in docs/operate/recovery.md`
	// SeveralSetsRunbook is for Sets that disagree about their keys.
	SeveralSetsRunbook = `"Several Sets" in docs/operate/recovery.md`
)

// RecoverRemedy is the advice for a Set whose stores have all lost their data, or have been rolled back.
const RecoverRemedy = "follow " + RecoveryRunbook + ": stop the Set's stores, and run recover --backup on one"

// CountersAdvice belongs to any advice or plan that leads to a margin, because a margin cannot be taken back.
const CountersAdvice = "if your database has the last numbers, --counters continues conversations exactly, without the permanent margin"

// NewClusterRemedy is the advice for a first Set that was bootstrapped closed, although it is meant to be new.
const NewClusterRemedy = "only if the cluster has never issued a number, run seqctl reopen --new"

// StaleRangesRemedy is the advice for a Set that is closed with StaleRanges.
const StaleRangesRemedy = "recover this Set while the others run, as in " + SeveralSetsRunbook
