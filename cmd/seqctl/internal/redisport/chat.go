package redisport

import (
	"fmt"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// chatSpace is the space that seqsvr init --chat creates, and in which the manual counts conversations.
const chatSpace = "chat"

// WarnIfChatIsPassedOver warns if names go to the chosen space by default, although the cluster has one for
// conversations.
func WarnIfChatIsPassedOver(w io.Writer, spaces []terms.Space, chosen, remedy string) {
	isChat := func(s terms.Space) bool { return s.Name == chatSpace && s.Kind == terms.KindName }
	if chosen != chatSpace && slices.ContainsFunc(spaces, isChat) {
		fmt.Fprintf(w, "warning: the names go to space %s, and would start at 1 in space %s: "+
			"if your applications count there, %s\n", chosen, chatSpace, remedy)
	}
}

// MapToChat is the remedy for the clients of a Redis database.
func MapToChat(db int) string {
	return fmt.Sprintf("set redis_databases to %d=uid+%s on every AllocSvr", db, chatSpace)
}
