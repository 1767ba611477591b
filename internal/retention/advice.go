package retention

// StartAgain tells an operator how to discard a Set that was bootstrapped closed because of earlier backups or
// data. Every member has the closed state. The backups stay, because they may be another cluster's.
const StartAgain = "to start again at 1, stop all nodes, rename the data directory of each, " +
	"and start them with a new backup_dir and backup_url"
