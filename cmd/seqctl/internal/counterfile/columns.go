package counterfile

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// role is what a column's name says about its content.
type role int

const (
	unknownRole role = iota
	keyRole
	valueRole
	// otherRole is known to be neither the key nor the last number, such as min_seq.
	otherRole
)

var (
	wordBoundary = regexp.MustCompile(`(\p{Ll})(\p{Lu})`)
	punctuation  = regexp.MustCompile(`[-_.()*\s]+`)
	// These match names in lower case, with their words separated by spaces.
	otherName = regexp.MustCompile(`\b(min|first|start|next|read|ack|acked|prev)(seq)?\b|\b(at|time|date|notes?|comments?|remarks?|(member|unread) count)$|最小|已读|备注`)
	valueName = regexp.MustCompile(`^([a-z ]*(seq|sequence|counter)( ?(no|num|number|value))?|seq ?id|((max|last|latest|current|curr?) ?)((msg|message) )?(id|value|val|number|num|no|issued)?|value|val|number|num|count|n|\p{Han}*(序号|序列号|计数|值))$`)
	keyName   = regexp.MustCompile(`^(([a-z]+ )*(id|uid|uuid|key|name)|(conversation|conv|user|room|chat|channel|group|session|topic|thread|stream)(id)?|biz tag|(会话|用户|群|群组|房间) ?(id)?|键|名称)$`)

	wordLike = regexp.MustCompile(`^\pL[\pL\s_.()*-]*$`)
	missing  = regexp.MustCompile(`(?i)^(null|nil|none|nan|na|inf|infinity)$`)
	letter   = regexp.MustCompile(`^\pL`)
)

func normalize(name string) string {
	return strings.TrimSpace(punctuation.ReplaceAllString(strings.ToLower(wordBoundary.ReplaceAllString(name, "$1 $2")), " "))
}

func roleOf(name string) role {
	switch name = normalize(name); {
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

// named returns the columns with the chosen name or, if no name was chosen, with a name of that role.
func (r record) named(choice string, want role) (columns []int) {
	byRole := choice == "" || isPosition(choice)
	for i, c := range r.cells {
		if byRole && roleOf(c.text) == want || !byRole && normalize(c.text) == normalize(choice) {
			columns = append(columns, i)
		}
	}
	return columns
}

// chooseColumns finds the key and the value from the options, the header and the first data row.
func (r *Reader) chooseColumns(first record) (err error) {
	o := r.options
	var used []int
	for i := range r.shape.cells {
		if r.header.at(i).text != "" || first.at(i).text != "" {
			used = append(used, i)
		}
	}
	r.wide = len(used) > 2
	keys, values := r.candidates(o.KeyColumn, keyRole), r.candidates(o.ValueColumn, valueRole)
	if o.ValueColumn != "" && o.KeyColumn == "" {
		keys = without(keys, values)
	} else if o.ValueColumn == "" {
		values = without(values, keys)
	}
	switch {
	case len(used) == 2:
		isText := func(column int) bool { return !numberLike.MatchString(first.at(column).text) }
		named := func(column int, want role) bool { return roleOf(r.header.at(column).text) == want }
		switch left, right := used[0], used[1]; {
		case o.KeyColumn != "":
		case o.ValueColumn != "" && len(values) == 1:
			keys = without(used, values)
		case named(left, valueRole) && named(right, keyRole), r.header.cells != nil && !isText(left) && isText(right) && !named(left, keyRole):
			keys = used[1:]
		case isText(left), !named(left, valueRole) && !named(left, otherRole) && !named(right, keyRole):
			keys = used[:1]
		default:
			keys = used
		}
		if rest := without(used, keys); o.ValueColumn == "" && len(rest) == 1 && roleOf(r.header.at(rest[0]).text) != otherRole {
			values = rest
		}
	case o.KeyColumn == "" && len(keys) == 1 && normalize(r.header.at(keys[0]).text) == "id" && isPosition(first.at(keys[0]).text):
		// A numeric "id" may be a row number next to the real key.
		for _, i := range used {
			if roleOf(r.header.at(i).text) == unknownRole && letter.MatchString(first.at(i).text) {
				keys = append(keys, i)
			}
		}
	}
	if r.key, err = r.single("key", keys, used); err != nil {
		return err
	}
	if r.key == 0 && r.header.at(0).text == keyHeader && r.header.at(1).text == fieldHeader {
		r.field = 1
	}
	if o.KeysOnly {
		return nil
	}
	r.value, err = r.single("value", without(values, keys), used)
	return err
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
