package status

// QuorumRunbook names the procedure for a Set whose quorum cannot be brought back.
const QuorumRunbook = `"Two of three stores are lost" in docs/operate/recovery.md`

// EarlierData is a store's NodeReport.BackupOutdated while its Set waits for a restore, if that store has
// found the evidence. seqctl compares against it, so it must not change.
const EarlierData = "a store has backups or data from before the Set's bootstrap"

// DescribeClosed rewords the stored reason why a Set is closed, for an operator. FoundClosed names
// only one of its two causes, and cannot be changed.
func DescribeClosed(reason string) string {
	if AwaitsRestore(reason) {
		return "it was bootstrapped without data and waits for a restore, because a node has earlier backups in backup_dir or at backup_url, " +
			"earlier data next to its own, or the setting found_closed"
	}
	return reason
}

// StaleRangesRemedy is the advice for a Set that is closed with StaleRanges.
const StaleRangesRemedy = `follow "A Set's data predates a migration" in docs/operate/recovery-exceptions.md`
