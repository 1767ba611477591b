package status

// QuorumRunbook names the procedure for a Set whose quorum cannot be brought back.
const QuorumRunbook = `"Two of three stores are lost" in docs/operate/recovery.md`

// DescribeClosed rewords the stored reason why a Set is closed, for an operator. FoundClosed names
// only one of its two causes, and cannot be changed.
func DescribeClosed(reason string) string {
	if AwaitsRestore(reason) {
		return "it was bootstrapped without data and waits for a restore, because a node has earlier backups in backup_dir or at backup_url, or has the setting found_closed"
	}
	return reason
}
