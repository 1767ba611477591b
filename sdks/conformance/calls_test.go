//go:build linux

package conformance

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"uuid"

	"github.com/seqsvr/seqsvr/client"
)

// testCalls checks what must work with the current servers and with those of the previous release.
func testCalls(t *testing.T, c *testCluster, drivers []*driver) {
	reference := c.goSDK()
	restricted := c.addUser("restricted", "--role", "allocate", "--space", exact, "--prefix", "mine:")
	run := func(name string, test func(session)) {
		forEach(t, name, drivers, func(t *testing.T, d *driver) { test(d.open(t, c.options())) })
	}
	testWithoutCluster(run)
	run("RequestIDsOfGo", func(s session) { testRequestIDs(s, reference) })
	run("MissingSpace", testMissingSpace)
	forEach(t, "BadCallsFailAlone", drivers, func(t *testing.T, d *driver) {
		testBadCallsFailAlone(d.open(t, c.options().with(fields{"token": restricted})))
	})
}

// testWithoutCluster runs the tests that the fakes must pass too.
func testWithoutCluster(run func(name string, test func(session))) {
	for _, space := range []string{exact, "conv"} {
		run("Alloc/"+space, func(s session) { testAlloc(s.in(space)) })
		run("LargeNumbersAndGaps/"+space, func(s session) { testLargeNumbersAndGaps(s.in(space)) })
		run("AdjacentGaps/"+space, func(s session) { testAdjacentGaps(s.in(space)) })
		run("Watch/"+space, func(s session) { testWatch(s.in(space)) })
	}
	run("ManyKeys", testManyKeys)
	run("OrderOfOneKey", testOrderOfOneKey)
	run("Uids", func(s session) { testUids(s.in("uid")) })
	run("RepeatedKey", testRepeatedKey)
	run("Refusals", testRefusals)
	run("IDs", testIDs)
	run("IDFields", testIDFields)
}

func TestFakes(t *testing.T) {
	needSDKs(t)
	drivers := startDrivers(t)
	testWithoutCluster(func(name string, test func(session)) {
		forEach(t, name, drivers, func(t *testing.T, d *driver) { test(d.open(t, fields{"fake": true})) })
	})
	forEach(t, "PaddedUid", drivers, func(t *testing.T, d *driver) { testPaddedUid(d.open(t, fields{"fake": true})) })
}

func TestCalls(t *testing.T) {
	c, drivers := startCluster(t, currentBinaries(t), 3), startDrivers(t)
	testCalls(t, c, drivers)
	forEach(t, "PaddedUid", drivers, func(t *testing.T, d *driver) { testPaddedUid(d.open(t, c.options())) })
	forEach(t, "LargeWatch", drivers, func(t *testing.T, d *driver) {
		s := d.open(t, c.options())
		keys, tooLong := s.manyKeys(), strings.Repeat("x", 200)
		s.ok("watch", fields{"keys": append(keys, tooLong)}, nil)
		s.awaitUpdate("the invalid key", func(m message) bool { return m.Key == tooLong && m.Error != nil })
		s.want("alloc", fields{"key": keys[len(keys)-1]}, first(1))
		s.awaitValue(keys[len(keys)-1], 1)
	})
	t.Run("Proxy", func(t *testing.T) { testThroughProxy(t, c, drivers) })
	t.Run("Congestion", func(t *testing.T) { testCongestion(t, c, drivers) })
	t.Run("Resends", func(t *testing.T) { testResends(t, c, drivers) })
	t.Run("Connections", func(t *testing.T) { testConnections(t, c, drivers) })
	t.Run("Credentials", func(t *testing.T) { testCredentials(t, c, drivers) })
}

func TestServersOfThePreviousRelease(t *testing.T) {
	needSDKs(t)
	releases := strings.Fields(output(t, nil, "../../scripts/releases"))
	testCalls(t, startCluster(t, output(t, nil, "../../scripts/build-release", releases[len(releases)-1]), 3), startDrivers(t))
}

func (c *testCluster) id() string {
	return c.awaitStatus(readPath, c.token, http.StatusOK).Get("Seqsvr-Cluster-Id")
}

// manyKeys returns more keys than fit in a URL or in one coalesced request.
func (s session) manyKeys() (keys []string) {
	for i := range 2500 {
		keys = append(keys, s.key(fmt.Sprint(i)))
	}
	return keys
}

// A first call may be replayed too, if the SDK retried a slow attempt, so only its numbers are checked.
func testAlloc(s session) {
	key := s.key(`会话 "first":1, a&b+c\ 😀`)
	s.want("current", fields{"key": key}, `"0"`)
	s.want("alloc", fields{"key": key}, `{"first":"1","count":1,"prev":"0","gap":null}`)
	s.want("alloc", fields{"key": key, "count": 3, "request_id": "m"}, `{"first":"2","count":3,"prev":"1"}`)
	s.want("alloc", fields{"key": key, "count": 3, "request_id": "m"}, `{"first":"2","count":3,"replayed":true}`)
	s.refused(s.call("alloc", fields{"key": key, "count": 2, "request_id": "m"}), "invalid_argument", "")
	s.want("diff", fields{"key": key, "last": "1"}, `{"current":"4","missing":"3","in_gaps":"0","ahead":"0"}`)
	s.want("diff", fields{"key": key, "last": "6"}, `{"missing":"0","ahead":"2"}`)
	s.want("gaps", fields{"key": key}, `[]`)
	s.want("calls", nil, `8`)
}

func testLargeNumbersAndGaps(s session) {
	key := s.key("a")
	s.want("advance", fields{"key": key, "to": "7", "if_none": true}, `{"before":"0","current":"7","raised":true}`)
	s.want("advance", fields{"key": key, "to": "9", "if_none": true}, `{"current":"7","raised":false}`)
	s.want("advance", fields{"key": key, "to": "9007199254740993"}, `{"before":"7","current":"9007199254740993"}`)
	s.want("alloc", fields{"key": key, "count": 2}, `{"first":"9007199254740994","prev":"9007199254740993","gap":{"from":"8","to":"9007199254740993"}}`)
	s.want("gaps", fields{"key": key}, `[{"from":"8","to":"9007199254740993"}]`)
	s.want("diff", fields{"key": key, "last": "9007199254740993"}, `{"current":"9007199254740995","missing":"2"}`)
	s.want("diff", fields{"key": key, "last": "0"}, `{"missing":"9007199254740995","in_gaps":"9007199254740986"}`)
	s.ok("watch", fields{"keys": []string{key}}, nil)
	s.awaitValue(key, 9007199254740995)
	s.want("advance", fields{"key": key, "to": "9223372036854775806"}, `{"raised":true}`)
	s.want("alloc", fields{"key": key}, `{"first":"9223372036854775807"}`)
	s.refused(s.call("alloc", fields{"key": key}), "exhausted", "")
}

func testWatch(s session) {
	a, b := s.key("a &b"), s.key("b")
	s.ok("watch", fields{"keys": []string{a}}, nil)
	s.awaitValue(a, 0)
	s.want("alloc_many", fields{"keys": []string{a, b}, "count": 5}, `[{},{}]`)
	s.awaitValue(a, 5)
	s.ok("watch_add", fields{"keys": []string{b}}, nil)
	s.awaitValue(b, 5)
	s.ok("watch_remove", fields{"keys": []string{a}}, nil)
	s.want("alloc", fields{"key": a}, first(6))
	s.want("alloc", fields{"key": b}, first(6))
	s.awaitValue(b, 6)
	s.ok("watch_close", nil, nil)
	var seen []int64
	for _, m := range s.updates() {
		seen = append(seen, m.Current)
	}
	if !slices.Equal(seen, []int64{0, 5, 5, 6}) {
		s.t.Errorf("the watch repeated a value or reported a removed key: %v", seen)
	}
}

func testRequestIDs(s session, reference *client.Client) {
	for i, id := range requestIDs(s.t) {
		key := s.key(fmt.Sprint(i))
		_, err := reference.Alloc(s.t.Context(), client.Name(exact, key), client.WithRequestID(id.UUID))
		must(s.t, err)
		s.want("alloc", fields{"key": key, "request_id": id.Text}, `{"first":"1","replayed":true}`)
	}
}

func testManyKeys(s session) {
	a, b, tooLong := s.key("a"), s.key("b"), strings.Repeat("x", 200)
	const invalid = `{"error":{"kind":"invalid_argument","may_have_allocated":false}}`
	s.want("alloc_many", fields{"keys": []string{a, "", b, tooLong}, "request_id": "m"}, `[{"ok":{"first":"1"}},`+invalid+`,{"ok":{"first":"1"}},`+invalid+`]`)
	s.want("alloc_many", fields{"keys": []string{b}, "request_id": "m"}, `[{"ok":{"replayed":true}}]`)
	s.want("alloc_many", fields{"keys": []string{a, a}}, `[{"ok":{"count":1}},{"ok":{"count":1}}]`)
	s.want("current_many", fields{"keys": []string{a, tooLong, b}}, `[{"ok":"3"},`+invalid+`,{"ok":"1"}]`)
	s.want("current_many", fields{"keys": []string{}}, `[]`)
	keys := s.manyKeys()
	s.want("alloc_many", fields{"keys": keys}, "["+strings.Repeat(`{"ok":{"first":"1"}},`, len(keys)-1)+`{"ok":{"first":"1"}}]`)
}

func testAdjacentGaps(s session) {
	key := s.key("a")
	s.want("advance", fields{"key": key, "to": "5"}, `{"raised":true}`)
	s.want("advance", fields{"key": key, "to": "9"}, `{"before":"5"}`)
	s.want("gaps", fields{"key": key}, `[{"from":"1","to":"9"}]`)
	s.want("alloc", fields{"key": key}, `{"first":"10","gap":{"from":"1","to":"9"}}`)
}

// testOrderOfOneKey has more items than fit in one request.
func testOrderOfOneKey(s session) {
	const items = 2500
	var want []string
	for i := range items {
		want = append(want, `{"ok":`+first(i+1)+`}`)
	}
	s.want("alloc_many", fields{"keys": slices.Repeat([]string{s.key("a")}, items)}, "["+strings.Join(want, ",")+"]")
	if strings.HasSuffix(s.driver.name, "blocking") { // its threads call in any order
		return
	}
	for i, m := range s.driver.send(slices.Repeat([]fields{s.request("alloc", fields{"key": s.key("b")})}, items)...) {
		if s.check(m, first(i+1)); s.t.Failed() {
			return
		}
	}
}

var uids atomic.Int32

func testUids(s session) {
	uid := fmt.Sprint(uids.Add(1))
	s.ok("watch", fields{"keys": []string{uid}}, nil)
	s.want("alloc", fields{"key": uid}, first(1))
	s.awaitValue(uid, 1)
	for _, key := range []string{"alice", "-1", "4294967296"} {
		s.refused(s.call("alloc", fields{"key": key}), "invalid_argument", "")
	}
}

// testRepeatedKey lists a key twice in one call, where one request ID would give both the same number.
func testRepeatedKey(s session) {
	a, b := s.key("a"), s.key("b")
	s.refused(s.call("alloc_many", fields{"keys": []string{a, b, a}, "request_id": "batch"}), "invalid_argument", "appears twice")
	s.want("alloc_many", fields{"keys": []string{a, b}, "request_id": "batch"}, `[{"ok":{"first":"1"}},{"ok":{"first":"1"}}]`)
	s.want("alloc_many", fields{"keys": []string{a, b, a}}, `[{"ok":{"first":"2"}},{"ok":{"first":"2"}},{"ok":{"first":"3"}}]`)
}

// testPaddedUid is no part of testCalls, because servers of the previous release accept such a uid.
func testPaddedUid(s session) {
	s.refused(s.in("uid").call("current", fields{"key": "042"}), "invalid_argument", "leading zeros")
}

func testRefusals(s session) {
	s.refused(s.call("alloc", fields{"key": "a", "request_id": strings.Repeat("x", 256)}), "invalid_argument", "")
	s.refused(s.call("alloc", fields{"key": "a", "request_id": uuid.Nil()}), "invalid_argument", "")
	s.refused(s.call("alloc", fields{"key": "a", "count": 1_000_001}), "invalid_argument", "1000000")
	s.refused(s.call("diff", fields{"key": "a", "last": "-1"}), "invalid_argument", "")
	s.refused(s.call("diff", fields{"key": "a", "last": "0x10"}), "invalid_argument", "")
	s.refused(s.call("advance", fields{"key": "a", "to": "9223372036854775808"}), "invalid_argument", "")
	s.want("current", fields{"key": "a"}, `"0"`)
	s.ok("close", nil, nil)
	s.refused(s.call("alloc", fields{"key": "a"}), "closed", "")
}

func testMissingSpace(s session) {
	s = s.in("rooms")
	s.refused(s.call("alloc", fields{"key": "a"}), "invalid_argument", `no space "rooms"`)
	s.ok("watch", fields{"keys": []string{"a"}}, nil)
	s.awaitUpdate("the missing space", func(m message) bool { return m.Error != nil && m.Error.Kind == "invalid_argument" })
}

// testBadCallsFailAlone mixes calls that the server refuses into a burst of valid ones.
func testBadCallsFailAlone(s session) {
	bad := []fields{{"key": "theirs:a"}, {"key": "mine:" + strings.Repeat("x", 200)}, {"key": "mine:a", "count": 1_000_001}}
	var requests []fields
	for i := range 30 {
		good := fields{"key": "mine:" + s.key(fmt.Sprint(i)), "count": 1 + i%2}
		requests = append(requests, s.request("alloc", good), s.request("alloc", bad[i%len(bad)]))
	}
	replies := s.driver.send(requests...)
	for i := range 30 {
		s.check(replies[2*i], fmt.Sprintf(`{"first":"1","count":%d}`, 1+i%2))
		s.refused(replies[2*i+1], []string{"unauthorized", "invalid_argument", "invalid_argument"}[i%len(bad)], "")
	}
}
