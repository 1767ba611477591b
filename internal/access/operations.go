package access

import "slices"

// The operations table maps each operation of the request pipeline to its access rule and to the
// RPCs, HTTP routes and Redis commands that expose it. All protocols therefore enforce the same
// rule.
var operations = map[string]struct {
	rule      Rule
	endpoints []string
}{
	"alloc": {Rule{Allocate, Keys}, []string{"rpc Seq/Alloc", "http POST /v1/alloc", "redis INCR",
		"redis INCRBY", "redis DECRBY", "redis INCRBYFLOAT", "redis EVAL", "redis EVALSHA", "redis HINCRBY", "redis HINCRBYFLOAT"}},
	"current": {Rule{Read, Keys}, []string{"rpc Seq/Current", "http GET /v1/current", "http POST /v1/current", "redis GET", "redis MGET", "redis EXISTS", "redis TYPE", "redis TTL", "redis PTTL",
		"redis GETEX", "redis STRLEN", "redis HGET", "redis HMGET", "redis HEXISTS", "redis HSTRLEN"}},
	"advance": {Rule{Allocate, Keys}, []string{"rpc Seq/Advance", "http POST /v1/advance", "redis SET", "redis SETNX",
		"redis SETEX", "redis PSETEX", "redis GETSET", "redis MSET", "redis MSETNX", "redis HSET", "redis HMSET", "redis HSETNX"}},
	"gaps":         {Rule{Read, Keys}, []string{"rpc Seq/Gaps", "http GET /v1/gaps", "http POST /v1/gaps"}},
	"diff":         {Rule{Read, Keys}, []string{"rpc Sync/Diff", "http GET /v1/diff", "http POST /v1/diff"}},
	"route":        {Rule{Read, Keys}, []string{"http GET /v1/route"}},
	"watch":        {Rule{Read, Keys}, []string{"rpc Seq/WatchKeys", "http GET /v1/watch", "http POST /v1/watch"}},
	"get_routes":   {Rule{Read, Any}, []string{"rpc Seq/GetRoutes", "http GET /v1/routes"}},
	"watch_routes": {Rule{Read, Any}, []string{"rpc Seq/WatchRoutes"}},
	"new_ids":      {Rule{Allocate, Whole}, []string{"rpc Ids/New", "http POST /v1/ids/{kind}"}},
	"parse_id":     {Rule{Read, Any}, []string{"rpc Ids/Parse", "http GET /v1/ids/{kind}/{id}"}},
}

// AdvanceRule is an additional permission that a caller needs to advance a counter. It is not needed
// to set the initial value of an unused key.
var AdvanceRule = Rule{Operate, Keys}

func withOperations(rules map[string]Rule) map[string]Rule {
	for _, op := range operations {
		for _, endpoint := range op.endpoints {
			rules[endpoint] = op.rule
		}
	}
	return rules
}

// OperationRule returns the rule of an operation.
func OperationRule(name string) (Rule, bool) {
	op, ok := operations[name]
	return op.rule, ok
}

// OperationOf returns the name of the operation that an endpoint exposes, or "" if there is none.
// It takes the same arguments as RuleOf.
func OperationOf(prefix, endpoint string) string {
	for name, op := range operations {
		if slices.Contains(op.endpoints, prefix+endpoint) {
			return name
		}
	}
	return ""
}
