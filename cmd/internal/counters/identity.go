package counters

import (
	"fmt"
	"hash/maphash"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// DefaultKeySeparator joins the parts of a key that is built from several columns.
const DefaultKeySeparator = ":"

// The following patterns match normalized column names.
var (
	// descriptiveName matches the columns that say something about a counter, and never tell two
	// counters apart. Any other column might: a date does for daily counters.
	descriptiveName = regexp.MustCompile(`^(step|increment( by)?|cache( size)?|notes?|comments?|remarks?|description|(member|unread) count|备注|(更新|创建)时间)$` +
		`|^(last )?(updated?|modified|created?)( (at|on|by|time|date))?$|^(min|first|start|read|ack|acked|prev) ?(seq|value)$`)
	uidName  = regexp.MustCompile(`(^| )uid$`)
	userName = regexp.MustCompile(`(^| )(user|用户) ?(id)?$`)
)

var identitySeed = maphash.MakeSeed()

// splitKeyColumns reads Options.KeyColumn as a list, unless a header has that very name. The first
// column stays in the option, and is used to find the header.
func (r *Reader) splitKeyColumns(head []line) (more []string) {
	choice := r.options.KeyColumn
	if !strings.Contains(choice, ",") {
		return nil
	}
	namesIt := func(rec record) bool {
		return rec.width() >= 2 && !rec.hasNumber() && rec.named(choice, keyRole) != nil
	}
	for _, d := range delimiters {
		if slices.ContainsFunc(dialect{delimiter: d, quotes: r.quotes}.all(head), namesIt) {
			return nil
		}
	}
	choices := strings.Split(choice, ",")
	for i := range choices {
		choices[i] = strings.TrimSpace(choices[i])
	}
	if slices.Contains(choices, "") {
		return nil // chooseColumns reports that there is no such column
	}
	r.options.KeyColumn = choices[0]
	return choices[1:]
}

// chooseMoreKeyColumns finds the key's columns after the first.
func (r *Reader) chooseMoreKeyColumns(used []int) error {
	for _, choice := range r.moreKeyChoices {
		column, err := r.single(fmt.Sprintf("key part %.40q", choice), r.candidates(choice, keyRole), used)
		if err != nil {
			return err
		}
		r.moreKeys = append(r.moreKeys, column)
	}
	return nil
}

// appendKeyParts completes a key with its columns after the first.
func (r *Reader) appendKeyParts(key string, rec record) (string, error) {
	parts := []string{key}
	for _, column := range r.moreKeys {
		part, err := r.parseKey(rec.at(column), false)
		if err != nil {
			return "", fmt.Errorf("%s: %w", r.columnName(column), err)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, r.options.KeySeparator), nil
}

// chooseIdentity finds the columns that may tell apart two rows with the same key.
func (r *Reader) chooseIdentity() {
	for i := range r.shape.cells {
		name := r.header.at(i).text
		role := roleOf(name)
		counts := i == r.value || role == valueRole || role == nextRole
		if i == r.key || i == r.field || slices.Contains(r.moreKeys, i) || counts || descriptiveName.MatchString(normalize(name)) {
			continue
		}
		r.identifying = append(r.identifying, i)
	}
}

// identityOf returns Row.Identity. It includes the parts of a key, because a:b and c give the same
// key as a and b:c.
func (r *Reader) identityOf(rec record) uint64 {
	var identity uint64
	for _, columns := range [][]int{r.identifying, r.moreKeys} {
		for _, i := range columns {
			identity = identity*31 + maphash.String(identitySeed, rec.at(i).text)
		}
	}
	return identity
}

// ExplainIdentity says what may differ between two rows that have the same key and different
// identities, and how to keep them apart.
func (r *Reader) ExplainIdentity() string {
	if len(r.identifying) == 0 {
		return "their key columns differ: pass a --key-separator that the values do not contain"
	}
	var names []string
	for _, i := range r.identifying[:min(len(r.identifying), 10)] {
		names = append(names, r.columnName(i))
	}
	columns := slices.Concat([]int{r.key}, r.moreKeys, r.identifying[:1])
	slices.Sort(columns)
	var example []string
	for _, i := range columns {
		example = append(example, strconv.Itoa(i+1))
	}
	return fmt.Sprintf("they differ in %s: build the key from several columns, as in --key-column %s",
		strings.Join(names, " or "), strings.Join(example, ","))
}

// holdsUIDs reports whether the key column is meant to have only uids. A column such as user_id
// may have names instead, so its first rows decide.
func (r *Reader) holdsUIDs(records []record) bool {
	name := normalize(r.header.at(r.key).text)
	if len(r.moreKeys) > 0 {
		return false
	}
	hasUID := slices.ContainsFunc(records, func(rec record) bool { return isPosition(rec.at(r.key).text) })
	return uidName.MatchString(name) || (userName.MatchString(name) && hasUID)
}

// HasUIDs reports whether the header says that the keys are uids.
func (r *Reader) HasUIDs() bool { return r.uids }

// HasConversations reports whether the header says that the keys are conversations.
func (r *Reader) HasConversations() bool {
	return conversationName.MatchString(normalize(r.header.at(r.key).text))
}
