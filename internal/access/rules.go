package access

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Scope says what a rule has to do with users who are for some keys only.
type Scope uint8

const (
	// Any: it tells nothing of keys, and changes nothing.
	Any Scope = iota
	// Keys: the request pipeline also checks each key (Login.Key).
	Keys
	// Whole: it concerns all keys, so it is not for users of some.
	Whole
)

// Rule is what a caller must be.
type Rule struct {
	Role  Role
	Scope Scope
}

// The doors of a node. The name of a rule begins with one.
const (
	// RPC calls, as in "rpc Seq/Alloc", over gRPC and as lean frames.
	RPC = "rpc "
	// Redis commands, as in "redis INCR".
	Redis = "redis "
	// HTTP routes as net/http has them, as in "http GET /v1/status".
	HTTP = "http "
)

// rules is what every call, command and route needs. One that is not here is refused to
// everybody, and fails the tests of its door.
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
	"rpc Admin/CloseSet":    {Admin, Whole},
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

	"rpc Store/Session":   {Node, Any},
	"rpc Store/Execute":   {Node, Any},
	"rpc Store/Read":      {Node, Any},
	"rpc Store/ReadGaps":  {Node, Any},
	"rpc Store/Founding":  {Node, Any},
	"rpc Sets/Directory":  {Node, Any},
	"rpc Sets/Command":    {Node, Any},
	"rpc Sets/Export":     {Node, Any},
	"rpc Sets/PartState":  {Node, Any},
	"rpc Sets/Verdict":    {Node, Any},
	"rpc Peer/TakeWindow": {Node, Any},
	"rpc Peer/GoOnAnew":   {Node, Any},

	// What it tells is in proto/ for everybody to read, but not to make work with.
	"rpc ServerReflection/ServerReflectionInfo": {Read, Any},
	// Balancers ask it, which have no login.
	"rpc Health/Check": {Open, Any},
	"rpc Health/Watch": {Open, Any},

	"redis EXPIRE":       {Read, Any}, // does nothing, as the four after it
	"redis PEXPIRE":      {Read, Any},
	"redis EXPIREAT":     {Read, Any},
	"redis PEXPIREAT":    {Read, Any},
	"redis PERSIST":      {Read, Any},
	"redis MULTI":        {Read, Any},
	"redis EXEC":         {Read, Any}, // each of its commands has its own rule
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
	"redis POST":         {Open, Any}, // hangs up, as the next
	"redis HOST:":        {Open, Any},

	"http GET /v1/status":           {Read, Any},
	"http GET /v1/traffic":          {Read, Any},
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
	"http /v1/":                     {Open, Any}, // says that there is no such route
	"http GET /healthz":             {Open, Any},
	"http GET /readyz":              {Open, Any},
	"http GET /version":             {Open, Any},
	"http GET /metrics":             {Read, Any},
	"http /debug/pprof/":            {Admin, Whole},
	"http /debug/pprof/cmdline":     {Admin, Whole},
	"http /debug/pprof/profile":     {Admin, Whole},
	"http /debug/pprof/symbol":      {Admin, Whole},
	"http /debug/pprof/trace":       {Admin, Whole},
})

// RuleOf is the rule of a call, a command or a route.
func RuleOf(door, name string) Rule {
	if r, ok := rules[door+name]; ok {
		return r
	}
	return Rule{Role: nobody, Scope: Whole}
}

// nobody has a role that no caller has.
const nobody Role = Node + 1

// Names are the calls, commands or routes of a door that have a rule, in order.
func Names(door string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		if rest, ok := strings.CutPrefix(name, door); ok {
			names = append(names, rest)
		}
	}
	return names
}

// Complete finds out what a door serves without a rule, and which rules are of nothing that
// it serves: for the door's test.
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
