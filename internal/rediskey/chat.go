package rediskey

import (
	"fmt"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// chatSpace is the space that seqsvr init --chat creates, and in which the manual counts conversations.
const chatSpace = "chat"

func passesOverChat(spaces []terms.Space, chosen string) bool {
	isChat := func(s terms.Space) bool { return s.Name == chatSpace && s.Kind == terms.KindName }
	return chosen != chatSpace && slices.ContainsFunc(spaces, isChat)
}

// WarnIfChatIsPassedOver warns if names go to the chosen space by default, although the cluster has one for
// conversations.
func WarnIfChatIsPassedOver(w io.Writer, spaces []terms.Space, chosen, remedy string) {
	if passesOverChat(spaces, chosen) {
		fmt.Fprintf(w, "warning: the names go to space %s, and would start at 1 in space %s: "+
			"if your applications count there, %s\n", chosen, chatSpace, remedy)
	}
}

// MapToChat is the remedy for the clients of a Redis database.
func MapToChat(db int) string {
	return fmt.Sprintf("set redis_databases to %d=uid+%s on every AllocSvr (keep its other entries)", db, chatSpace)
}

// ChatNotice says that database 0 passes over the space for conversations. It is empty if that is not so,
// or if the operator has mapped that database.
func (dbs Databases) ChatNotice(spaces []terms.Space) string {
	db, err := dbs.Select(0, spaces)
	if err != nil || dbs[0] != nil || db.Names == nil || !passesOverChat(spaces, db.Names.Name) {
		return ""
	}
	// A new mapping alone would restart the names that have been counted already.
	return fmt.Sprintf("Redis database 0 counts names in space %s, not in %s. "+
		"If Redis clients have counted conversations there, import those counters with --space %[2]s. "+
		"Then %s", db.Names.Name, chatSpace, MapToChat(0))
}
