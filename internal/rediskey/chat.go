package rediskey

import (
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// chatSpace is the space that seqsvr init --chat creates, and in which the manual counts conversations.
const chatSpace = "chat"

// PassesOverChat reports whether database 0 counts names in another space than the one for conversations,
// although the operator has not mapped it.
func (dbs Databases) PassesOverChat(spaces []terms.Space) bool {
	isChat := func(s terms.Space) bool { return s.Name == chatSpace && s.Kind == terms.KindName && !s.Dropped }
	db, err := dbs.Select(0, spaces)
	return err == nil && dbs[0] == nil && db.Names != nil && db.Names.Name != chatSpace && slices.ContainsFunc(spaces, isChat)
}

// MapToChat is the remedy for the clients of a Redis database.
func MapToChat(db int) string {
	return fmt.Sprintf("set redis_databases to %d=uid+%s on every AllocSvr (keep its other entries)", db, chatSpace)
}

// ChatNotice says that database 0 passes over the space for conversations. It is empty if that is not so,
// or if the operator has mapped that database.
func (dbs Databases) ChatNotice(spaces []terms.Space) string {
	if !dbs.PassesOverChat(spaces) {
		return ""
	}
	db, _ := dbs.Select(0, spaces)
	// A new mapping alone would restart the names that have been counted already.
	return fmt.Sprintf("Redis database 0 counts names in space %s, not in %s. "+
		"If Redis clients have counted conversations there, import those counters with --space %[2]s. "+
		"Then %s", db.Names.Name, chatSpace, MapToChat(0))
}
