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
	return fmt.Sprintf("run seqctl redis map %d=uid+%s", db, chatSpace)
}

// AmbiguousNames returns the refusal for the names of database 0 if [Databases.PassesOverChat], and nil otherwise.
// Only the operator knows in which space the applications expect their counters.
func (dbs Databases) AmbiguousNames(spaces []terms.Space) error {
	if !dbs.PassesOverChat(spaces) {
		return nil
	}
	db, _ := dbs.Select(0, spaces) // PassesOverChat has checked this.
	return fmt.Errorf("database 0 could mean space %s or %s: seqctl redis map 0=%s continues the names that were "+
		"counted without a mapping, and seqctl redis map %s counts in %[2]s; the setting redis_databases takes the same entries",
		db.Names.Name, chatSpace, db, ForChat(spaces))
}

// ForChat returns the setting with which database 0 counts names in the space for conversations. It is empty
// if database 0 needs no setting.
func ForChat(spaces []terms.Space) Databases {
	var unset Databases
	if !unset.PassesOverChat(spaces) {
		return nil
	}
	db, _ := unset.Select(0, spaces) // PassesOverChat has checked this.
	if db.UIDs == nil {
		return Databases{0: {chatSpace}}
	}
	return Databases{0: {db.UIDs.Name, chatSpace}}
}
