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

// command describes one Redis command. docs/reference/redis.md lists them all.
type command struct {
	run func(c *client, args [][]byte) verdict
	// minArgs and maxArgs bound the number of arguments after the name. A negative maxArgs means no
	// limit.
	least, most int
	kind        kind
	// rule is the command's authorization rule from package access.
	rule access.Rule
	// op is the pipeline operation under which the command is counted, or nil.
	op *dispatch.Operation
	// refused, if set, is the reason why the command is always rejected.
	refused string
	// refuses, if set, returns the reason for rejecting the given arguments, or "" to accept them.
	refuses func(args [][]byte) string
}

type kind uint16

const (
	// allowedBeforeAuth marks a command that needs no password.
	open kind = 1 << iota
	// batched marks a command that runs in one batch with adjacent commands of the same operation
	// (see client.batch).
	batched
	// notInTransaction marks a command that is rejected in a transaction, because its reply is
	// large or it changes later replies.
	alone
	// notQueued marks a command that runs immediately even inside a transaction.
	atOnce
	// writes and reads mark commands that modify or read counters.
	writes
	reads
	// keyed marks a command whose first argument is a key, and keys a command whose arguments are
	// all keys.
	keyed
	keys
	// paired marks a command that ends with any number of key-value or field-value pairs.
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
		// A web page can make a browser send an HTTP request to this port. These words identify
		// such a request, and close the connection without a reply.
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

// nonBlocking adapts a handler that always completes without waiting.
func now(run func(c *client, args [][]byte)) func(*client, [][]byte) verdict {
	return func(c *client, args [][]byte) verdict {
		run(c, args)
		return done
	}
}

// find returns the command that args name, or the error reply if the command cannot run.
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

// denied returns the error reply if the client does not satisfy rule r, and "" if it does.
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

// do validates and runs one command without blocking.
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

// refuse writes an error reply, after the replies of any batched commands that precede it.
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

// printable truncates and escapes client input, so that it cannot corrupt a reply or a terminal.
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
