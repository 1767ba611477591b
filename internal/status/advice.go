package status

// QuorumRunbook names the procedure for a Set whose quorum cannot be brought back.
const QuorumRunbook = `"Recover lost data" in docs/operate/recovery.md`

// RecoverRemedy is the advice for a Set whose stores have all lost their data, or have been rolled back.
// A store cannot tell how it is deployed, so the advice names both commands, as the manual does.
const RecoverRemedy = "follow " + QuorumRunbook + ": stop the nodes, and run seqsvr recover --backup on one " +
	"(with separate tiers or the Helm chart, use seqctl restore)"

// CountersAdvice belongs to any advice or plan that leads to a margin, because a margin cannot be taken back.
const CountersAdvice = "if your database has the last numbers, --counters continues conversations exactly, without the permanent margin"

// NewClusterRemedy is the advice for a first Set that was bootstrapped closed, although it is meant to be new.
const NewClusterRemedy = "only if the cluster has never issued a number, run seqctl reopen --new"

// DescribeClosed rewords the stored reason why a Set is closed, for an operator. FoundClosed names
// only one of its two causes, and cannot be changed.
func DescribeClosed(reason string) string {
	if AwaitsRestore(reason) {
		return "it was bootstrapped without data and waits for a restore, because its stores were started on empty directories " +
			"without the create command, or with found_closed"
	}
	return reason
}

// StaleRangesRemedy is the advice for a Set that is closed with StaleRanges.
const StaleRangesRemedy = `follow "A Set's data predates a migration" in docs/operate/recovery-exceptions.md`
