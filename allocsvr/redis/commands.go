package redis

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// command describes one Redis command. COMMANDS.md lists them all.
type command struct {
	run func(c *client, args [][]byte) commandStatus
	// minArgs and maxArgs bound the number of arguments after the name. A negative maxArgs means no
	// limit.
	minArgs, maxArgs int
	kind             kind
	rule             access.Rule
	// Operation that the command is counted as in metrics, or nil.
	op *dispatch.Operation
	// If the refused field is set, the command is always rejected with that reason.
	refused string
	// This optional function returns a reason to reject the arguments, or "" to accept them.
	refuses func(args [][]byte) string
}

type kind uint16

const (
	// allowedBeforeAuth marks a command that needs no password.
	allowedBeforeAuth kind = 1 << iota
	// batched marks a command that runs in one batch with adjacent commands of the same operation
	// (see client.batch).
	batched
	// notInTransaction marks a command that is not allowed after MULTI. Such commands have large
	// replies or affect the replies of later commands.
	notInTransaction
	// notQueued marks a command that runs immediately even inside a transaction.
	notQueued
	// These flags mark commands that modify or read counters.
	writes
	reads
	// The keyed flag marks a command whose first argument is a key. The keys flag marks a command
	// whose arguments are all keys.
	keyed
	keys
	// The paired flag marks a command that ends with any number of key-value or field-value pairs.
	paired
	// The scripted flag marks a command whose arguments are a script and its number of keys.
	scripted
)

var commands map[string]*command

const (
	neverDecreased = "numbers are never taken back"
	neverRemoved   = "a counter is never removed, or its numbers would be issued again"
	notListed      = "keys are not listed: only a fingerprint of each name is stored"
	noScripts      = "there are no scripts: INCR, INCRBY and SETNX are atomic by themselves"
)

func init() {
	seed := setting{ifAbsent: true, reply: replyApplied}.pairs
	commands = map[string]*command{
		"INCR":        {run: incr, minArgs: 1, maxArgs: 1, kind: batched | writes | keyed},
		"INCRBY":      {run: onKeys(incrBy), minArgs: 2, maxArgs: 2, kind: batched | writes | keyed},
		"DECRBY":      {run: decrBy, refuses: decrements, minArgs: 2, maxArgs: 2, kind: batched | writes | keyed},
		"INCRBYFLOAT": {run: onKeys(incrByFloat), minArgs: 2, maxArgs: 2, kind: writes | keyed},
		"EVAL":        scriptFinder(scriptByText).command(),
		"EVALSHA":     scriptFinder(scriptByDigest).command(),

		"GET":    {run: onKeys(get), minArgs: 1, maxArgs: 1, kind: batched | reads | keyed},
		"GETEX":  {run: getExpiring, minArgs: 1, maxArgs: 3, kind: batched | reads | keyed},
		"MGET":   {run: onKeys(read(answerValues)), minArgs: 1, maxArgs: -1, kind: reads | keys},
		"EXISTS": {run: onKeys(read(answerCount)), minArgs: 1, maxArgs: -1, kind: reads | keys},
		"STRLEN": {run: onKeys(read(answerLength)), minArgs: 1, maxArgs: 1, kind: reads | keyed},
		"TYPE":   {run: onKeys(read(answerType)), minArgs: 1, maxArgs: 1, kind: reads | keyed},
		"TTL":    {run: onKeys(read(answerTTL)), minArgs: 1, maxArgs: 1, kind: reads | keyed},
		"PTTL":   {run: onKeys(read(answerTTL)), minArgs: 1, maxArgs: 1, kind: reads | keyed},

		"SET":    {run: setTo, minArgs: 2, maxArgs: -1, kind: writes | keyed},
		"SETEX":  {run: setExpiring, minArgs: 3, maxArgs: 3, kind: writes | keyed},
		"PSETEX": {run: setExpiring, minArgs: 3, maxArgs: 3, kind: writes | keyed},
		"SETNX":  {run: onKeys(seed), minArgs: 2, maxArgs: 2, kind: writes | keyed},
		"GETSET": {run: onKeys(setting{reply: replyPrevious}.pairs), minArgs: 2, maxArgs: 2, kind: writes | keyed},
		"MSET":   {run: onKeys(setting{}.pairs), minArgs: 2, maxArgs: -1, kind: writes | keys | paired},
		"MSETNX": {run: onKeys(seed), minArgs: 2, maxArgs: -1, kind: writes | keys | paired},

		"HINCRBY":      {run: onFields(incrBy), minArgs: 3, maxArgs: 3, kind: batched | writes | keyed},
		"HINCRBYFLOAT": {run: onFields(incrByFloat), minArgs: 3, maxArgs: 3, kind: writes | keyed},
		"HGET":         {run: onFields(get), minArgs: 2, maxArgs: 2, kind: batched | reads | keyed},
		"HMGET":        {run: onFields(read(answerValues)), minArgs: 2, maxArgs: -1, kind: reads | keyed},
		"HEXISTS":      {run: onFields(read(answerCount)), minArgs: 2, maxArgs: 2, kind: reads | keyed},
		"HSTRLEN":      {run: onFields(read(answerLength)), minArgs: 2, maxArgs: 2, kind: reads | keyed},
		"HSET":         {run: onFields(setting{reply: replyCreated}.pairs), minArgs: 3, maxArgs: -1, kind: writes | keyed | paired},
		"HMSET":        {run: onFields(setting{}.pairs), minArgs: 3, maxArgs: -1, kind: writes | keyed | paired},
		"HSETNX":       {run: onFields(seed), minArgs: 3, maxArgs: 3, kind: writes | keyed},

		"EXPIRE":    {run: nonBlocking(expire), minArgs: 2, maxArgs: 3, kind: writes | keyed},
		"PEXPIRE":   {run: nonBlocking(expire), minArgs: 2, maxArgs: 3, kind: writes | keyed},
		"EXPIREAT":  {run: nonBlocking(expire), minArgs: 2, maxArgs: 3, kind: writes | keyed},
		"PEXPIREAT": {run: nonBlocking(expire), minArgs: 2, maxArgs: 3, kind: writes | keyed},
		"PERSIST":   {run: nonBlocking(persist), minArgs: 1, maxArgs: 1, kind: writes | keyed},

		"MULTI":   {run: nonBlocking(multi), kind: notQueued},
		"EXEC":    {run: execute, kind: notQueued},
		"DISCARD": {run: nonBlocking(discard), kind: notQueued},
		"WATCH":   {run: nonBlocking(watch), minArgs: 1, maxArgs: -1, kind: notQueued | keys},
		"UNWATCH": {run: nonBlocking(unwatch)},

		"WAIT":    {run: nonBlocking(wait), minArgs: 2, maxArgs: 2},
		"WAITAOF": {run: nonBlocking(waitAOF), minArgs: 3, maxArgs: 3},

		"SENTINEL":     {run: nonBlocking(sentinel), minArgs: 1, maxArgs: 2, kind: notInTransaction},
		"SUBSCRIBE":    {run: nonBlocking(subscribe("subscribe", false)), refuses: otherChannels, minArgs: 1, maxArgs: channelsMax, kind: notInTransaction},
		"PSUBSCRIBE":   {run: nonBlocking(subscribe("psubscribe", true)), refuses: otherChannels, minArgs: 1, maxArgs: channelsMax, kind: notInTransaction},
		"UNSUBSCRIBE":  {run: nonBlocking(unsubscribe("unsubscribe", false)), refuses: otherChannels, maxArgs: channelsMax, kind: notInTransaction},
		"PUNSUBSCRIBE": {run: nonBlocking(unsubscribe("punsubscribe", true)), refuses: otherChannels, maxArgs: channelsMax, kind: notInTransaction},

		"READONLY":  {run: nonBlocking(acknowledge)},
		"READWRITE": {run: nonBlocking(acknowledge)},

		"PING":    {run: nonBlocking(ping), maxArgs: 1},
		"ECHO":    {run: nonBlocking(func(c *client, a [][]byte) { c.t.w.bulk(a[0]) }), minArgs: 1, maxArgs: 1},
		"SELECT":  {run: nonBlocking(selectSpace), minArgs: 1, maxArgs: 1},
		"HELLO":   {run: nonBlocking(hello), maxArgs: -1, kind: allowedBeforeAuth | notInTransaction},
		"AUTH":    {run: nonBlocking(auth), minArgs: 1, maxArgs: 2, kind: allowedBeforeAuth | notInTransaction},
		"CLIENT":  {run: nonBlocking(clientCommand), minArgs: 1, maxArgs: -1, kind: notInTransaction},
		"CLUSTER": {run: nonBlocking(clusterCommand), minArgs: 1, maxArgs: -1, kind: notInTransaction},
		"COMMAND": {run: nonBlocking(commandCommand), maxArgs: -1, kind: notInTransaction},
		"CONFIG":  {run: nonBlocking(configGet), minArgs: 1, maxArgs: -1, kind: notInTransaction},
		"INFO":    {run: nonBlocking(info), maxArgs: -1, kind: notInTransaction},
		"ROLE":    {run: nonBlocking(role), kind: notInTransaction},
		"QUIT":    {run: quitCommand, maxArgs: -1, kind: allowedBeforeAuth | notQueued},
		// A web page can make a browser send an HTTP request to this port. POST and HOST: identify
		// such a request, so the server closes the connection without a reply.
		"POST":  {run: hangUp, maxArgs: -1, kind: allowedBeforeAuth | notQueued},
		"HOST:": {run: hangUp, maxArgs: -1, kind: allowedBeforeAuth | notQueued},

		"DECR":     {refused: neverDecreased},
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
		"SCRIPT":   {refused: noScripts},
	}
	for name, cmd := range commands {
		cmd.rule, cmd.op = access.RuleOf(access.Redis, name), dispatch.OperationOf(access.Redis, name)
	}
}

// nonBlocking adapts a handler that always completes without waiting.
func nonBlocking(run func(c *client, args [][]byte)) func(*client, [][]byte) commandStatus {
	return func(c *client, args [][]byte) commandStatus {
		run(c, args)
		return done
	}
}

// rejection is the error reply to a command that cannot run. Its zero value allows the command.
type rejection struct {
	reason string
	// unauthorized is set if the client lacks permission, and needsLogin if it must also log in.
	unauthorized, needsLogin bool
}

// find looks up a command, or returns a rejection if the command cannot run.
func (c *client) find(args [][]byte) (cmd *command, r rejection) {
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
		return nil, rejection{reason: fmt.Sprintf("ERR unknown command '%s'", printable(args[0]))}
	case cmd.refused != "":
		return nil, rejection{reason: fmt.Sprintf("ERR %s is refused: %s", string(name), cmd.refused)}
	case given < cmd.minArgs || cmd.maxArgs >= 0 && given > cmd.maxArgs || cmd.kind&paired != 0 && (given-cmd.minArgs)%2 != 0:
		return nil, rejection{reason: fmt.Sprintf("ERR wrong number of arguments for '%s' command", strings.ToLower(string(name)))}
	case !c.authed && cmd.kind&allowedBeforeAuth == 0:
		return nil, noAuth
	}
	if r = c.denied(cmd.rule); r.reason == "" && cmd.refuses != nil {
		if why := cmd.refuses(args[1:]); why != "" {
			prefix := "ERR "
			if cmd.kind&scripted != 0 && string(args[2]) != "0" {
				prefix = seedFailed // an unknown script with a key may be a framework's seed
			}
			return nil, rejection{reason: fmt.Sprintf("%s%s is refused: %s", prefix, string(name), why)}
		}
	}
	return cmd, r
}

const noPerm = "NOPERM "

var noAuth = rejection{reason: "NOAUTH Authentication required.", unauthorized: true, needsLogin: true}

// denied returns a rejection if the client lacks permission, and the zero value otherwise.
func (c *client) denied(r access.Rule) rejection {
	err := c.who.May(r)
	if err == nil {
		return rejection{}
	}
	if denied, ok := errors.AsType[*access.DeniedError](err); ok && denied.NeedsLogin {
		return noAuth
	}
	return rejection{reason: noPerm + err.Error(), unauthorized: true}
}

// The do method validates and runs one command without blocking.
func (c *client) do(args [][]byte) commandStatus {
	notReady := c.s.cfg.Guard.Ready()
	cmd, r := c.find(args)
	if (notReady != nil || r.reason != "") && bytes.EqualFold(args[0], []byte("SELECT")) {
		c.leaveDatabase(noDatabase)
	}
	if notReady != nil {
		return c.refuseEarly(args[0], notReady)
	}
	if r.reason != "" {
		return c.reject(r)
	}
	if cmd.kind&batched == 0 && !c.flushBatch() {
		return redo
	}
	return cmd.run(c, args[1:])
}

// refuse rejects a command whose arguments are invalid.
func (c *client) refuse(reason string) commandStatus { return c.reject(rejection{reason: reason}) }

// reject writes an error reply, after the replies of any batched commands that precede it.
func (c *client) reject(r rejection) commandStatus {
	if !c.flushBatch() {
		return redo
	}
	code := seqpb.Code_CODE_INVALID_ARGUMENT
	if r.unauthorized {
		code = seqpb.Code_CODE_UNAUTHORIZED
	}
	c.s.cfg.Pipeline.Metrics().Reject(dispatch.Redis, c.t.op, c.who, code)
	c.t.w.error(r.reason)
	return done
}

// printable truncates and escapes client input, so that it cannot corrupt a reply or a terminal.
func printable(b []byte) string {
	b = b[:min(len(b), 64)]
	return strings.Trim(strconv.QuoteToASCII(string(b)), `"`)
}

func quitCommand(c *client, _ [][]byte) commandStatus {
	c.t.w.simple("OK")
	return quit
}

func hangUp(*client, [][]byte) commandStatus { return quit }
