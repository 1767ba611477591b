package redis

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// command is one that clients may send; docs/reference/redis.md has them all.
type command struct {
	run func(c *client, args [][]byte) verdict
	// least and most arguments after the name; most < 0: any number.
	least, most int
	kind        kind
	// rule says who may have it carried out; of the table in package access.
	rule access.Rule
	// op is the pipeline operation that it counts as; nil for none.
	op *dispatch.Operation
	// refused says why the command is never carried out.
	refused string
	// refuses, if set, says why it is not carried out with these arguments.
	refuses func(args [][]byte) string
}

type kind uint16

const (
	// open: it needs no password.
	open kind = 1 << iota
	// batched: it runs together with its neighbours, and then
	// all their replies are written (turn.go).
	batched
	// alone: it is refused in a transaction. Its reply would be large, or change the replies after it.
	alone
	// atOnce: it is not queued in a transaction.
	atOnce
	// writes, reads: it changes numbers, or tells them.
	writes
	reads
	// keyed: its first argument is a key. keys: all of them are.
	keyed
	keys
	// paired: it ends with any number of keys or fields, each with a value.
	paired
)

var commands map[string]*command

const (
	neverBack    = "numbers are never taken back"
	neverRemoved = "a counter is never removed, or its numbers would be issued again"
	notListed    = "keys are not listed: only a fingerprint of each name is stored"
	noScripts    = "there are no scripts: INCR, INCRBY and SETNX are atomic by themselves"
)

func init() {
	seed := setting{ifAbsent: true, reply: replyApplied}.pairs
	commands = map[string]*command{
		"INCR":        {run: incr, least: 1, most: 1, kind: batched | writes | keyed},
		"INCRBY":      {run: onKeys(incrBy), least: 2, most: 2, kind: batched | writes | keyed},
		"DECRBY":      {run: decrBy, refuses: decrements, least: 2, most: 2, kind: batched | writes | keyed},
		"INCRBYFLOAT": {run: onKeys(incrByFloat), least: 2, most: 2, kind: writes | keyed},
		"EVAL":        {run: eval, refuses: unknownScript, least: 2, most: -1, kind: writes},

		"GET":    {run: onKeys(get), least: 1, most: 1, kind: batched | reads | keyed},
		"GETEX":  {run: getExpiring, least: 1, most: 3, kind: batched | reads | keyed},
		"MGET":   {run: onKeys(read(answerValues)), least: 1, most: -1, kind: reads | keys},
		"EXISTS": {run: onKeys(read(answerCount)), least: 1, most: -1, kind: reads | keys},
		"STRLEN": {run: onKeys(read(answerLength)), least: 1, most: 1, kind: reads | keyed},
		"TYPE":   {run: onKeys(read(answerType)), least: 1, most: 1, kind: reads | keyed},
		"TTL":    {run: onKeys(read(answerTTL)), least: 1, most: 1, kind: reads | keyed},
		"PTTL":   {run: onKeys(read(answerTTL)), least: 1, most: 1, kind: reads | keyed},

		"SET":    {run: setTo, least: 2, most: -1, kind: writes | keyed},
		"SETEX":  {run: setExpiring, least: 3, most: 3, kind: writes | keyed},
		"PSETEX": {run: setExpiring, least: 3, most: 3, kind: writes | keyed},
		"SETNX":  {run: onKeys(seed), least: 2, most: 2, kind: writes | keyed},
		"GETSET": {run: onKeys(setting{reply: replyPrevious}.pairs), least: 2, most: 2, kind: writes | keyed},
		"MSET":   {run: onKeys(setting{}.pairs), least: 2, most: -1, kind: writes | keys | paired},
		"MSETNX": {run: onKeys(seed), least: 2, most: -1, kind: writes | keys | paired},

		"HINCRBY":      {run: onFields(incrBy), least: 3, most: 3, kind: batched | writes | keyed},
		"HINCRBYFLOAT": {run: onFields(incrByFloat), least: 3, most: 3, kind: writes | keyed},
		"HGET":         {run: onFields(get), least: 2, most: 2, kind: batched | reads | keyed},
		"HMGET":        {run: onFields(read(answerValues)), least: 2, most: -1, kind: reads | keyed},
		"HEXISTS":      {run: onFields(read(answerCount)), least: 2, most: 2, kind: reads | keyed},
		"HSTRLEN":      {run: onFields(read(answerLength)), least: 2, most: 2, kind: reads | keyed},
		"HSET":         {run: onFields(setting{reply: replyCreated}.pairs), least: 3, most: -1, kind: writes | keyed | paired},
		"HMSET":        {run: onFields(setting{}.pairs), least: 3, most: -1, kind: writes | keyed | paired},
		"HSETNX":       {run: onFields(seed), least: 3, most: 3, kind: writes | keyed},

		"EXPIRE":    {run: now(expire), least: 2, most: 3, kind: writes | keyed},
		"PEXPIRE":   {run: now(expire), least: 2, most: 3, kind: writes | keyed},
		"EXPIREAT":  {run: now(expire), least: 2, most: 3, kind: writes | keyed},
		"PEXPIREAT": {run: now(expire), least: 2, most: 3, kind: writes | keyed},
		"PERSIST":   {run: now(expire), least: 1, most: 1, kind: writes | keyed},

		"MULTI":   {run: now(multi), kind: atOnce},
		"EXEC":    {run: execute, kind: atOnce},
		"DISCARD": {run: now(discard), kind: atOnce},
		"WATCH":   {run: now(watch), least: 1, most: -1, kind: atOnce | keys},
		"UNWATCH": {run: now(unwatch)},

		"WAIT":    {run: now(wait), least: 2, most: 2},
		"WAITAOF": {run: now(waitAOF), least: 3, most: 3},

		"SENTINEL":     {run: now(sentinel), least: 1, most: 2, kind: alone},
		"SUBSCRIBE":    {run: now(subscribe("subscribe", false)), refuses: otherChannels, least: 1, most: channelsMax, kind: alone},
		"PSUBSCRIBE":   {run: now(subscribe("psubscribe", true)), refuses: otherChannels, least: 1, most: channelsMax, kind: alone},
		"UNSUBSCRIBE":  {run: now(unsubscribe("unsubscribe", false)), refuses: otherChannels, most: channelsMax, kind: alone},
		"PUNSUBSCRIBE": {run: now(unsubscribe("punsubscribe", true)), refuses: otherChannels, most: channelsMax, kind: alone},

		"READONLY":  {run: now(acknowledge)},
		"READWRITE": {run: now(acknowledge)},

		"PING":    {run: now(ping), most: 1},
		"ECHO":    {run: now(func(c *client, a [][]byte) { c.t.w.bulk(a[0]) }), least: 1, most: 1},
		"SELECT":  {run: now(selectSpace), least: 1, most: 1},
		"HELLO":   {run: now(hello), most: -1, kind: open | alone},
		"AUTH":    {run: now(auth), least: 1, most: 2, kind: open | alone},
		"CLIENT":  {run: now(aboutClient), least: 1, most: -1, kind: alone},
		"CLUSTER": {run: now(aboutCluster), least: 1, most: -1, kind: alone},
		"COMMAND": {run: now(aboutCommands), most: -1, kind: alone},
		"CONFIG":  {run: now(configGet), least: 1, most: -1, kind: alone},
		"INFO":    {run: now(info), most: -1, kind: alone},
		"ROLE":    {run: now(role), kind: alone},
		"QUIT":    {run: goodbye, most: -1, kind: open | atOnce},
		// What a web page can be made to send to this port begins so. It is told nothing.
		"POST":  {run: hangUp, most: -1, kind: open | atOnce},
		"HOST:": {run: hangUp, most: -1, kind: open | atOnce},

		"DECR":     {refused: neverBack},
		"DEL":      {refused: neverRemoved},
		"UNLINK":   {refused: neverRemoved},
		"GETDEL":   {refused: neverRemoved},
		"RENAME":   {refused: neverRemoved},
		"FLUSHDB":  {refused: neverRemoved},
		"FLUSHALL": {refused: neverRemoved},
		"KEYS":     {refused: notListed},
		"SCAN":     {refused: notListed},
		"HDEL":     {refused: neverRemoved},
		"HGETALL":  {refused: notListed},
		"HKEYS":    {refused: notListed},
		"HVALS":    {refused: notListed},
		"HLEN":     {refused: notListed},
		"HSCAN":    {refused: notListed},
		"EVALSHA":  {refused: noScripts},
		"SCRIPT":   {refused: noScripts},
	}
	for name, cmd := range commands {
		cmd.rule, cmd.op = access.RuleOf(access.Redis, name), dispatch.OperationOf(access.Redis, name)
	}
}

// now is a command that never waits.
func now(run func(c *client, args [][]byte)) func(*client, [][]byte) verdict {
	return func(c *client, args [][]byte) verdict {
		run(c, args)
		return done
	}
}

// find is the command that args are, or the reason why it cannot be carried out.
func (c *client) find(args [][]byte) (cmd *command, reason string) {
	var upper [16]byte
	name := args[0]
	if len(name) <= len(upper) {
		for i, b := range name {
			if b >= 'a' && b <= 'z' {
				b -= 'a' - 'A'
			}
			upper[i] = b
		}
		name = upper[:len(name)]
	}
	cmd = commands[string(name)]
	if c.t.op = nil; cmd != nil {
		c.t.op = cmd.op
	}
	given := len(args) - 1
	switch {
	case cmd == nil:
		return nil, fmt.Sprintf("ERR unknown command '%s'", printable(args[0]))
	case cmd.refused != "":
		return nil, fmt.Sprintf("ERR %s is refused: %s", string(name), cmd.refused)
	case given < cmd.least || cmd.most >= 0 && given > cmd.most || cmd.kind&paired != 0 && (given-cmd.least)%2 != 0:
		return nil, fmt.Sprintf("ERR wrong number of arguments for '%s' command", strings.ToLower(string(name)))
	case !c.authed && cmd.kind&open == 0:
		return nil, noAuth
	}
	if reason = c.denied(cmd.rule); reason == "" && cmd.refuses != nil {
		if why := cmd.refuses(args[1:]); why != "" {
			return nil, fmt.Sprintf("ERR %s is refused: %s", string(name), why)
		}
	}
	return cmd, reason
}

const (
	noAuth = "NOAUTH Authentication required."
	noPerm = "NOPERM "
)

// denied is why the client may not have a command carried out; "" if it may.
func (c *client) denied(r access.Rule) string {
	err := c.who.May(r)
	if err == nil {
		return ""
	}
	if denied := (*access.DeniedError)(nil); errors.As(err, &denied) && denied.NeedsLogin {
		return noAuth
	}
	return noPerm + err.Error()
}

// do carries a command out, or as much as can be done now.
func (c *client) do(args [][]byte) verdict {
	notReady := c.s.cfg.Guard.Ready()
	cmd, reason := c.find(args)
	if notReady != nil {
		return c.refuseEarly(args[0], notReady)
	}
	if reason != "" {
		return c.refuse(reason)
	}
	if cmd.kind&batched == 0 && !c.settle() {
		return redo
	}
	return cmd.run(c, args[1:])
}

// refuse answers a command that may have allocations before it.
func (c *client) refuse(reason string) verdict {
	if !c.settle() {
		return redo
	}
	code := seqpb.Code_CODE_INVALID_ARGUMENT
	if reason == noAuth || strings.HasPrefix(reason, noPerm) {
		code = seqpb.Code_CODE_UNAUTHORIZED
	}
	c.s.cfg.Pipeline.Metrics().Reject(dispatch.Redis, c.t.op, code)
	c.t.w.error(reason)
	return done
}

// printable keeps a client's bytes from breaking a reply or a terminal.
func printable(b []byte) string {
	if len(b) > 64 {
		b = b[:64]
	}
	return strings.Trim(strconv.QuoteToASCII(string(b)), `"`)
}

func goodbye(c *client, _ [][]byte) verdict {
	c.t.w.simple("OK")
	return quit
}

func hangUp(*client, [][]byte) verdict { return quit }
