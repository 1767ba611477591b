package redis

import (
	"fmt"
	"strings"
)

// commandCommand handles COMMAND, from which cluster clients learn where each command has its keys.
func commandCommand(c *client, a [][]byte) {
	what := "INFO"
	if len(a) > 0 {
		what = strings.ToUpper(string(a[0]))
	}
	switch {
	case what == "INFO" && len(a) <= 1:
		c.t.w.array(len(commands))
		for name, cmd := range commands {
			c.describe(name, cmd)
		}
	case what == "INFO":
		c.t.w.array(len(a) - 1)
		for _, name := range a[1:] {
			if cmd := commands[strings.ToUpper(string(name))]; cmd != nil {
				c.describe(string(name), cmd)
			} else {
				c.null()
			}
		}
	case what == "COUNT":
		c.t.w.int(int64(len(commands)))
	case what == "DOCS":
		c.pairs(0)
	default:
		c.t.w.error(fmt.Sprintf("ERR unknown subcommand '%s'", printable(a[0])))
	}
}

// describe writes a command's COMMAND INFO entry, with the ten fields of Redis 7.
func (c *client) describe(name string, cmd *command) {
	arity := int64(cmd.minArgs + 1)
	if cmd.maxArgs != cmd.minArgs {
		arity = -arity
	}
	var flags, categories []string
	keyFlag := "RO"
	switch {
	case cmd.kind&writes != 0:
		flags, categories, keyFlag = []string{"write"}, []string{"@write"}, "RW"
	case cmd.kind&reads != 0:
		flags, categories = []string{"readonly"}, []string{"@read"}
	}
	first, last, step := cmd.keyPositions()

	w := &c.t.w
	w.array(10)
	w.text(strings.ToLower(name))
	w.int(arity)
	c.words(flags...)
	w.int(first)
	w.int(last)
	w.int(step)
	c.words(categories...)
	w.array(0) // tips
	if first == 0 {
		w.array(0)
	} else {
		w.array(1)
		c.keySpecification(keyFlag, first, last, step)
	}
	w.array(0) // subcommands
}

// keyPositions returns the positions of a command's first and last keys, and the distance between
// keys. A last position of −1 means the last argument.
func (cmd *command) keyPositions() (first, last, step int64) {
	switch {
	case cmd.kind&keyed != 0:
		return 1, 1, 1
	case cmd.kind&keys != 0 && cmd.kind&paired != 0:
		return 1, -1, 2
	case cmd.kind&keys != 0:
		return 1, -1, 1
	}
	return 0, 0, 0
}

// keySpecification writes the key positions in the form that Redis 7 added.
func (c *client) keySpecification(flag string, first, last, step int64) {
	if last > 0 {
		last -= first // here it is relative to the first key
	}
	w := &c.t.w
	c.pairs(3)
	w.text("flags")
	c.words(flag)

	w.text("begin_search")
	c.pairs(2)
	w.pair("type", "index")
	w.text("spec")
	c.pairs(1)
	w.text("index")
	w.int(first)

	w.text("find_keys")
	c.pairs(2)
	w.pair("type", "range")
	w.text("spec")
	c.pairs(3)
	w.text("lastkey")
	w.int(last)
	w.text("keystep")
	w.int(step)
	w.text("limit")
	w.int(0)
}

// words writes an array of simple strings.
func (c *client) words(words ...string) {
	c.t.w.array(len(words))
	for _, word := range words {
		c.t.w.simple(word)
	}
}
