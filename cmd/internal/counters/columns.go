package counters

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// role classifies a column by its name.
type role int

const (
	unknownRole role = iota
	keyRole
	valueRole
	// nextRole marks a column that holds the next number to issue, such as next_val.
	nextRole
	// otherRole marks a column that is known to be irrelevant, such as min_seq.
	otherRole
)

var (
	wordBoundary = regexp.MustCompile(`(\p{Ll})(\p{Lu})`)
	punctuation  = regexp.MustCompile(`[-_.()*\s]+`)
	// The following patterns match normalized column names: lowercase, with words separated by
	// spaces.
	otherName = regexp.MustCompile(`^(step|increment|cache|cycle)\b|\b(min|minimum|first|start|next|read|ack|acked|prev)(seq)?\b|\b(at|time|date|notes?|comments?|descriptions?|remarks?|(member|unread) count)$|最小|已读|备注`)
	valueName = regexp.MustCompile(`^([a-z ]*(seq|sequence|counter)( ?(no|num|number|value))?|seq ?id|((max|maximum|last|latest|current|curr?|now) ?)((msg|message) )?(id|value|val|number|num|no|issued)?|value|val|number|num|count|n|\p{Han}*(序号|序列号|计数|值))$`)
	keyName   = regexp.MustCompile(`^(([a-z]+ )*(id|uid|uuid|key|name|slug)|(conversation|conv|user|room|chat|channel|group|session|topic|thread|stream)(id)?|biz tag|(sequence|seq|table)name|(会话|用户|群|群组|房间) ?(id)?|键|名称)$`)
	nextName  = regexp.MustCompile(`^(([a-z]+ )*next ?((msg|message|free) )?(seq|sequence|id|value|val|number|num|no)?|auto increment|下一\p{Han}*)$`)

	// limitName matches column names such as max_value. In a listing of database sequences, such a
	// column is the upper limit, not the counter.
	limitName = regexp.MustCompile(`^max(imum)? ?val(ue)?$`)
	// settingName matches the columns of a MariaDB sequence that are not its counter.
	settingName = regexp.MustCompile(`^((minimum|maximum|start) value|cycle (option|count))$`)
	// conversationName matches the names of a column of conversations, whose keys may be decimal without being uids.
	conversationName = regexp.MustCompile(`(^| )(conversation|conv|room|chat|channel|group|session|topic|thread|stream|会话|群|群组|房间) ?(id)?$`)

	wordLike = regexp.MustCompile(`^\pL[\pL\s_.()*-]*$`)
	missing  = regexp.MustCompile(`(?i)^(null|nil|none|nan|na|inf|infinity)$`)
	letter   = regexp.MustCompile(`^\pL`)
)

// mariaDBNext is the name of MariaDB's column for the next number to issue. Only this name is
// unambiguous: in some ORMs, next_val holds the last issued number.
const mariaDBNext = "next not cached value"

func normalize(name string) string {
	return strings.TrimSpace(punctuation.ReplaceAllString(strings.ToLower(wordBoundary.ReplaceAllString(name, "$1 $2")), " "))
}

func roleOf(name string) role {
	switch name = normalize(name); {
	case name == mariaDBNext:
		return valueRole
	case nextName.MatchString(name):
		return nextRole
	case otherName.MatchString(name):
		return otherRole
	case valueName.MatchString(name):
		return valueRole
	case keyName.MatchString(name):
		return keyRole
	}
	return unknownRole
}

// IsKeyHeader reports whether text is a usual name for a column of keys.
func IsKeyHeader(text string) bool { return roleOf(text) == keyRole }

func isPosition(choice string) bool { return choice != "" && strings.Trim(choice, "0123456789") == "" }

// named returns the indexes of the columns whose header matches choice. If choice is empty or a
// column number, it returns the columns whose header suggests the wanted role.
func (r record) named(choice string, want role) (columns []int) {
	byRole := choice == "" || isPosition(choice)
	for i, c := range r.cells {
		if byRole && roleOf(c.text) == want || !byRole && normalize(c.text) == normalize(choice) {
			columns = append(columns, i)
		}
	}
	return columns
}

// chooseColumns finds the columns of the keys and the numbers. Without flags, it succeeds only if the table has just
// two columns that can hold them, because the name of a further column does not prove that it is irrelevant.
func (r *Reader) chooseColumns(first record) (err error) {
	o := r.options
	var used []int
	for i := range r.shape.cells {
		if r.header.at(i).text != "" || first.at(i).text != "" {
			used = append(used, i)
		}
	}
	r.wide = len(used) > 2
	if o.ValueColumn == "" && r.header.named("sequencename", keyRole) != nil && r.header.named("last_value", valueRole) != nil {
		return errors.New("pg_sequences has no last_value for a sequence that was repositioned and not used since, which would " +
			"restart at 1: use the query in docs/use/import-export.md, or pass --key-column sequencename --value-column last_value")
	}
	// open has the columns that can still become the key or the number.
	open := used
	if r.wide {
		open = slices.DeleteFunc(slices.Clone(used), func(i int) bool { return r.isIncidental(i, first) })
	}
	if o.ValueColumn != "" {
		if r.value, err = r.single("value", r.candidates(o.ValueColumn, valueRole), used); err != nil {
			return err
		}
		open = without(open, []int{r.value})
	}
	if r.key, err = r.single("key", r.possibleKeys(open, first), used); err != nil {
		return err
	}
	if err := r.chooseMoreKeyColumns(used); err != nil {
		return err
	}
	if r.key == 0 && r.startsWithKeyAndField() && len(r.moreKeys) == 0 {
		r.field = 1
	}
	keys := append([]int{r.key}, r.moreKeys...)
	switch {
	case o.KeysOnly:
		return nil
	case o.ValueColumn == "" && r.exported:
		return r.inferValue(without(used[len(used)-1:], keys), used)
	case o.ValueColumn == "":
		return r.inferValue(without(open, keys), used)
	case slices.Contains(keys, r.value):
		return fmt.Errorf("%s cannot hold both the key and the number: check --key-column and --value-column", r.columnName(r.value))
	}
	return nil
}

func (r *Reader) startsWithKeyAndField() bool {
	return r.header.at(0).text == keyHeader && r.header.at(1).text == fieldHeader
}

// isIncidental reports whether a column of a wide table is known to hold neither the keys nor the numbers. Such
// columns are in the output of seqctl export and of the manual's queries, or only describe a counter.
func (r *Reader) isIncidental(column int, first record) bool {
	name := normalize(r.header.at(column).text)
	switch {
	case r.header.cells == nil:
		return false
	case name == "": // A data frame numbers its rows in an unnamed column.
		return first.at(column).text == "0" || first.at(column).text == "1"
	case settingName.MatchString(name):
		return r.header.named(mariaDBNext, valueRole) != nil
	case column == 1 && r.startsWithKeyAndField():
		return true
	}
	return name == fingerprintHeader || name == "schemaname" || descriptiveName.MatchString(name)
}

// possibleKeys returns the columns that may hold the keys. Any result but a single column leaves them in doubt.
func (r *Reader) possibleKeys(open []int, first record) []int {
	switch o := r.options; {
	case o.KeyColumn != "":
		return r.candidates(o.KeyColumn, keyRole)
	case o.ValueColumn != "" || len(open) > 2:
		return open
	case len(open) < 2:
		return nil
	}
	left, right := roleOf(r.header.at(open[0]).text), roleOf(r.header.at(open[1]).text)
	leftIsText := !numberLike.MatchString(first.at(open[0]).text)
	switch {
	case left == keyRole && right != keyRole:
		return open[:1]
	case left == valueRole && right == keyRole:
		return open[1:]
	case !r.wide && right != keyRole && (left == unknownRole || left == valueRole && leftIsText):
		return open[:1]
	}
	return open
}

// inferValue takes the only column that is left for the numbers, unless its name speaks against that.
func (r *Reader) inferValue(open, used []int) (err error) {
	hasRole := func(want role) func(int) bool {
		return func(i int) bool { return roleOf(r.header.at(i).text) == want }
	}
	if len(open) == 1 {
		isLimit := r.wide && limitName.MatchString(normalize(r.header.at(open[0]).text))
		if isLimit || hasRole(otherRole)(open[0]) || hasRole(keyRole)(open[0]) {
			open = nil
		}
	}
	next := slices.IndexFunc(open, hasRole(nextRole))
	if r.value, err = r.single("value", open, used); next < 0 {
		name := normalize(r.header.at(r.value).text)
		r.isNext = name == mariaDBNext
		r.mayHoldIDs = name != "" && !r.ListsSegments() && (roleOf(name) == unknownRole || strings.HasSuffix(name, "id") && !strings.Contains(name, "seq"))
		return err
	}
	advice := fmt.Sprintf("if %.40q has the number to issue next, pass --next-column %d", r.header.at(open[next]).text, open[next]+1)
	if err != nil {
		return fmt.Errorf("%w; %s", err, advice)
	}
	return fmt.Errorf("line %d: %s; if it has the last issued number, pass --value-column %d", r.shape.number, advice, r.value+1)
}

func without(columns, drop []int) []int {
	return slices.DeleteFunc(slices.Clone(columns), func(i int) bool { return slices.Contains(drop, i) })
}

func (r *Reader) candidates(choice string, want role) []int {
	if !isPosition(choice) {
		return r.header.named(choice, want)
	}
	if n, err := strconv.Atoi(choice); err == nil && n >= 1 && n <= len(r.shape.cells) {
		return []int{n - 1}
	}
	return nil
}

func (r *Reader) single(what string, candidates, used []int) (int, error) {
	if len(candidates) == 1 {
		return candidates[0], nil
	}
	if len(candidates) == 0 {
		candidates = used
	}
	var names []string
	for _, i := range candidates[:min(len(candidates), 20)] {
		names = append(names, fmt.Sprintf("%d %.40q", i+1, r.shape.at(i).text))
	}
	return 0, fmt.Errorf("line %d: cannot tell which column has the %s (%s): choose by header name or position with --key-column and --value-column",
		r.shape.number, what, strings.Join(names, ", "))
}
