package cluster

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// openIMData has a conversation for each trace that a number can leave in MongoDB, and a stale counter in Redis.
const openIMData = `
load() { mongoimport --uri "$MONGO_URI" -c "$1"; }
load msg <<'END'
{"doc_id": "si_1_2:0", "msgs": [{"msg": {"seq": 100}}]}
{"doc_id": "si_1_2:1", "msgs": [{"msg": {"seq": {"$numberLong": "115"}}}, {"msg": null}]}
{"doc_id": "sg_群,\"a:0", "msgs": [{"msg": {"seq": 3}}]}
{"doc_id": "sg_read:0", "msgs": [{"msg": null}]}
END
load seq_user <<< '{"conversation_id": "sg_read", "read_seq": 8, "min_seq": 0, "max_seq": 0}'
load seq <<'END'
{"conversation_id": "si_1_2", "max_seq": 55, "min_seq": 4}
{"conversation_id": "sg_purged", "max_seq": 50, "min_seq": 71}
END
redis-cli -u "$REDIS_URL" hset MALLOC_SEQ:si_1_2 CURR 5
redis-cli -u "$REDIS_URL" set SEQ_TIME:si_1_2 1
`

func TestOpenIMRecoversItsCountersAndGoesBack(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "mongod", "mongoexport", "mongoimport", "redis-cli", "jq")
	spaces, err := terms.ParseSpaces([]string{"openim:name:exact"})
	must(t, err)
	first := start(t, Options{Stores: 1, Allocs: 1, Spaces: spaces})
	work, redis := t.TempDir(), "redis://"+servers.StartRedis(t).Addr
	env := []string{
		"PATH=" + testenv.Binaries(t, "seqctl", "storesvr") + ":" + os.Getenv("PATH"),
		"MONGO_URI=mongodb://" + servers.MongoDB(t) + "/openim_v3",
		"REDIS_URL=" + redis + "/3",
	}
	run := func(script string, succeeds bool, phrases ...string) {
		t.Helper()
		cmd := exec.CommandContext(within(t, 2*time.Minute), "bash", "-ec", script)
		cmd.Dir, cmd.Env = work, env
		out, err := cmd.CombinedOutput()
		if (err == nil) != succeeds {
			t.Fatalf("%s\n%s\nerror: %v", script, out, err)
		}
		for _, phrase := range phrases {
			if !strings.Contains(string(out), phrase) {
				t.Errorf("%s\nwant %s in\n%s", script, phrase, out)
			}
		}
	}
	run(openIMData, true)
	run("export SEQ_SERVER="+first.Endpoints().RPC+"; seqctl --space openim alloc si_1_2 -n 90; seqctl backup old.seqbackup", true)
	run(openIMScript(t, "Recover lost counters"), true)
	first.Kill()
	dir := MemoryDir(t)
	run("storesvr recover --cluster dev --node n1 --data "+dir+"/n1 --backup old.seqbackup --counters openim=stored.csv --yes --no-start",
		true, "3 keys are new, 1 ahead")
	env = append(env, "SEQ_SERVER="+start(t, Options{Dir: dir, Stores: 1, Allocs: 1, Spaces: spaces}).Endpoints().RPC)
	run("seqctl --space openim alloc si_1_2 -o json", true, `"first":116,`)
	run("seqctl --space openim alloc si_new -o json", true, `"first":1,`)

	back := openIMScript(t, "Go back")
	run("REDIS_URL="+redis+"\n"+back, false, "has no keys")
	run("MONGO_URI+=_other\n"+back, false, "has no conversations")
	const permit = `redis-cli -u "$REDIS_URL" acl setuser default `
	run(permit+"-unlink\n"+back, false, "still has the counters")
	run(permit+"+unlink\n"+back, true)
	run(back, true)
	run(`[ "$(redis-cli -u "$REDIS_URL" exists MALLOC_SEQ:si_1_2)" = 0 ]`, true)
	run(`mongoexport --uri "$MONGO_URI" -c seq | jq -c '[.conversation_id, .max_seq, .min_seq]'`, true,
		`["si_1_2",116,4]`, `["sg_群,\"a",3,0]`, `["sg_read",8,0]`, `["sg_purged",70,71]`)
}

// openIMScript returns the first script below a heading of the adapter's README.
func openIMScript(t *testing.T, heading string) string {
	page, err := os.ReadFile("../../client/openim/README.md")
	must(t, err)
	block := regexp.MustCompile("(?s)## " + heading + "\n.*?```sh\n(.*?)```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("no script under %q", heading)
	}
	return string(block[1])
}
