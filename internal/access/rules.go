package access

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Scope determines how a rule applies to users who are restricted to some keys.
type Scope uint8

const (
	// Any marks operations that access no keys. Even users who are restricted to some keys may run
	// them.
	Any Scope = iota
	// Keys is the scope of per-key operations. Restricted users may run them only on their own
	// keys.
	Keys
	// Whole marks operations that affect all keys. Users who are restricted to some keys may not
	// run them.
	Whole
)

// Rule is the role and the scope that an operation requires of its caller.
type Rule struct {
	Role  Role
	Scope Scope
}

// Every rule name begins with one of these protocol prefixes.
const (
	// RPC is the prefix for calls over gRPC or the frames protocol, as in "rpc Seq/Alloc".
	RPC = "rpc "
	// Redis is the prefix of Redis commands, as in "redis INCR".
	Redis = "redis "
	// HTTP is the prefix of HTTP routes in net/http pattern syntax, as in "http GET /v1/status".
	HTTP = "http "
)

// TopRule guards the lists of the busiest keys, which reveal the keys and names of all users.
var TopRule = Rule{Operate, Whole}

// rules holds the rule of every RPC, Redis command and HTTP route. An endpoint that is missing from
// this map is denied to all callers and fails the tests of its protocol.
var rules = withOperations(map[string]Rule{
	"rpc Admin/Status":      {Read, Any},
	"rpc Admin/Drain":       {Operate, Whole},
	"rpc Admin/Undrain":     {Operate, Whole},
	"rpc Admin/Rebalance":   {Operate, Whole},
	"rpc Admin/SetLease":    {Operate, Whole},
	"rpc Admin/Restart":     {Operate, Whole},
	"rpc Admin/AddStore":    {Admin, Whole},
	"rpc Admin/RemoveStore": {Admin, Whole},
	"rpc Admin/Backup":      {Admin, Whole},
	"rpc Admin/ReopenSet":   {Admin, Whole},

	"rpc SetAdmin/SetList":      {Read, Any},
	"rpc SetAdmin/SetMoves":     {Read, Any},
	"rpc SetAdmin/SetMove":      {Operate, Whole},
	"rpc SetAdmin/SetAbort":     {Operate, Whole},
	"rpc SetAdmin/SetCreate":    {Admin, Whole},
	"rpc SetAdmin/SetRetire":    {Admin, Whole},
	"rpc SetAdmin/SpaceAdd":     {Admin, Whole},
	"rpc SetAdmin/UserAdd":      {Admin, Whole},
	"rpc SetAdmin/UserRemove":   {Admin, Whole},
	"rpc SetAdmin/UserList":     {Admin, Whole},
	"rpc SetAdmin/CutoverBegin": {Admin, Whole},
	"rpc SetAdmin/CutoverEnd":   {Admin, Whole},
	"rpc SetAdmin/CutoverGet":   {Operate, Whole},
	"rpc SetAdmin/Events":       {Operate, Whole},

	"rpc Control/MoveLeader":  {Operate, Whole},
	"rpc Control/Top":         TopRule,
	"rpc Control/RecordEvent": {Operate, Whole}, // the handler also requires a node
	"rpc Control/SpaceSet":    {Admin, Whole},
	"rpc Control/RedisMap":    {Admin, Whole},
	"rpc Control/Logout":      {Read, Any}, // the ticket proves the right to end it

	"rpc Store/Session":   {Node, Any},
	"rpc Store/Read":      {Node, Any},
	"rpc Store/ReadGaps":  {Node, Any},
	"rpc Store/Founding":  {Node, Any},
	"rpc Sets/Directory":  {Node, Any},
	"rpc Sets/Command":    {Node, Any},
	"rpc Sets/Export":     {Node, Any},
	"rpc Sets/PartState":  {Node, Any},
	"rpc Sets/Verdict":    {Node, Any},
	"rpc Sets/Announce":   {Node, Any},
	"rpc Peer/TakeWindow": {Node, Any},
	"rpc Peer/GoOnAnew":   {Node, Any},

	// The schema is public, but reflection requires a login so that strangers cannot use it to
	// generate load.
	"rpc ServerReflection/ServerReflectionInfo": {Read, Any},
	// Health checks are open because load balancers have no credentials.
	"rpc Health/Check": {Open, Any},
	"rpc Health/Watch": {Open, Any},

	"redis EXPIRE":       {Read, Any}, // expiry commands are accepted but do nothing
	"redis PEXPIRE":      {Read, Any},
	"redis EXPIREAT":     {Read, Any},
	"redis PEXPIREAT":    {Read, Any},
	"redis PERSIST":      {Read, Any},
	"redis MULTI":        {Read, Any},
	"redis EXEC":         {Read, Any}, // the commands in the transaction are authorized individually
	"redis DISCARD":      {Read, Any},
	"redis WATCH":        {Read, Any},
	"redis UNWATCH":      {Read, Any},
	"redis READONLY":     {Read, Any},
	"redis READWRITE":    {Read, Any},
	"redis PING":         {Read, Any},
	"redis ECHO":         {Read, Any},
	"redis SELECT":       {Read, Any},
	"redis CLIENT":       {Read, Any},
	"redis CLUSTER":      {Read, Any},
	"redis COMMAND":      {Read, Any},
	"redis CONFIG":       {Read, Any},
	"redis INFO":         {Read, Any},
	"redis ROLE":         {Read, Any},
	"redis WAIT":         {Read, Any},
	"redis WAITAOF":      {Read, Any},
	"redis SENTINEL":     {Read, Any},
	"redis SUBSCRIBE":    {Read, Any},
	"redis PSUBSCRIBE":   {Read, Any},
	"redis UNSUBSCRIBE":  {Read, Any},
	"redis PUNSUBSCRIBE": {Read, Any},
	"redis HELLO":        {Open, Any},
	"redis AUTH":         {Open, Any},
	"redis QUIT":         {Open, Any},
	"redis POST":         {Open, Any}, // allowed so that the Redis port can detect and disconnect HTTP clients
	"redis HOST:":        {Open, Any},

	"http GET /v1/status":           {Read, Any},
	"http GET /v1/traffic":          {Read, Any},
	"http GET /v1/top":              TopRule,
	"http GET /v1/events":           {Operate, Whole},
	"http POST /v1/login":           {Open, Any},
	"http POST /v1/logout":          {Open, Any},
	"http POST /v1/admin/drain":     {Operate, Whole},
	"http POST /v1/admin/undrain":   {Operate, Whole},
	"http POST /v1/admin/rebalance": {Operate, Whole},
	"http POST /v1/admin/abort":     {Operate, Whole},
	"http GET /openapi.json":        {Open, Any},
	"http GET /{$}":                 {Open, Any},
	"http GET /console/":            {Open, Any},
	"http /v1/":                     {Open, Any}, // catch-all route that reports an unknown path
	"http GET /healthz":             {Open, Any},
	"http GET /readyz":              {Open, Any},
	"http GET /version":             {Open, Any},
	"http GET /metrics":             {Read, Any},
	"http GET /targets":             {Read, Any},
	"http /debug/pprof/":            {Admin, Whole},
	"http /debug/pprof/cmdline":     {Admin, Whole},
	"http /debug/pprof/profile":     {Admin, Whole},
	"http /debug/pprof/symbol":      {Admin, Whole},
	"http /debug/pprof/trace":       {Admin, Whole},
})

// RuleOf returns the rule of an RPC, a Redis command or an HTTP route.
func RuleOf(door, name string) Rule {
	if r, ok := rules[door+name]; ok {
		return r
	}
	return Rule{Role: nobody, Scope: Whole}
}

// nobody is a role that no caller has, so a rule that requires it denies everyone.
const nobody Role = Node + 1

// Names returns the sorted names of a protocol's endpoints that have a rule.
func Names(door string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		if rest, ok := strings.CutPrefix(name, door); ok {
			names = append(names, rest)
		}
	}
	return names
}

// Complete returns an error if a protocol serves an endpoint that has no rule, or has a rule for an
// endpoint that it does not serve. Each protocol's tests call it.
func Complete(door string, served []string) error {
	ruled := Names(door)
	for _, name := range served {
		if !slices.Contains(ruled, name) {
			return fmt.Errorf("%s%s has no rule: say in internal/access who may do it", door, name)
		}
	}
	for _, name := range ruled {
		if !slices.Contains(served, name) {
			return fmt.Errorf("%s%s has a rule, and is not served any more", door, name)
		}
	}
	return nil
}
