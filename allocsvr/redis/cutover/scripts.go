package cutover

import "github.com/redis/go-redis/v9"

// values holds the Lua helpers for counter values. They keep numbers as strings, because Lua
// numbers are exact only up to 2^53.
const values = `
local function above(a, b)
  if #a ~= #b then return #a > #b end
  return a > b
end
-- find returns a key's marker, its number and an error. A missing key has none of them.
local function find(key)
  local v = redis.pcall('GET', key)
  if type(v) == 'table' then return nil, nil, v.err end
  if not v then return nil, nil, nil end
  local mark, last = string.match(v, '^(mov%a+):(%d+)$')
  last = last or v
  if last == '0' or string.match(last, '^[1-9]%d*$') and not above(last, '9223372036854775807') then return mark, last, nil end
  return nil, nil, 'ERR value is not an integer or out of range'
end
`

// shared is the Lua prelude of the scripts that run during a cutover. KEYS[1] is the key of the
// cutover's state, and ARGV[1] is the cutover's ID.
const shared = values + `
local at = redis.call('HMGET', KEYS[1], 'id', 'turn', 'starting')
if at[1] ~= ARGV[1] then return redis.error_reply('LOSTMARKS') end
local turn = tonumber(at[2])
local here = turn % 2 == 1
local function put(key, value) redis.call('SET', key, value, 'KEEPTTL') end
-- For a few seconds after a key has returned to Redis, this key holds the number at which it did.
local function returned(key) return KEYS[1] .. ':back:' .. key end
-- The replication ID changes with a restart or a promotion, which may lose writes.
local replid
local function history()
  if replid == nil then
    local info = redis.pcall('INFO', 'replication')
    replid = type(info) == 'string' and string.match(info, 'master_replid:(%x+)') or ''
  end
  return replid
end
`

// exchangeScript applies operations to keys in Redis. ARGV[2] is the last cutover phase that this
// cluster recorded. Four arguments per key follow: the operation, its operand, the cluster's
// counter, and whether that counter exists. The script returns the current phase, and then each
// key's old and new value.
var exchangeScript = redis.NewScript(shared + `
if turn < tonumber(ARGV[2]) then return redis.error_reply('LOSTMARKS') end
if at[3] then return redis.error_reply('STARTING') end
-- Changes nothing, but fails on a replica, before any number is consumed.
redis.call('HSETNX', KEYS[1], 'id', ARGV[1])

local function returned_in(key) return KEYS[1] .. ':history:' .. key end

local function exchange(key, op, arg, ours, ours_exists)
  local mark, last, err = find(key)
  if err then return 'error', err end
  local value, exists = last or '0', last or ours_exists == '1'
  -- After a key's return, the cluster's counter is ahead only by numbers that will not be confirmed,
  -- unless Redis has lost increments since.
  local unconfirmed = not here and last and not mark and above(ours, last) and redis.call('EXISTS', returned(key)) == 1
    and history() ~= '' and redis.call('GET', returned_in(key)) == history()
  if above(ours, value) and not unconfirmed then value = ours end
  local before = exists and value or ''
  if op == 'read' or not exists and op == 'follow' then return before, before end

  local raised = (op == 'raise' or op == 'seed' and not exists) and above(arg, value)
  if raised then value = arg end
  if here then
    if not mark then redis.call('DEL', returned(key), returned_in(key)) end
    if raised or not mark then put(key, 'moving:' .. value) end
    return before, value
  end
  if mark then
    redis.call('SET', returned(key), value, 'PX', 10000)
    redis.call('SET', returned_in(key), history(), 'PX', 10000)
  end
  if mark or value ~= last then put(key, value) end
  if op ~= 'count' then return before, value end
  local r = redis.pcall('INCRBY', key, arg)
  if type(r) == 'table' then return 'error', r.err end
  return before, redis.call('GET', key)
end

local out = {at[2]}
for i = 2, #KEYS do
  local before, after = exchange(KEYS[i], unpack(ARGV, 4 * i - 5, 4 * i - 2))
  out[2 * i - 2], out[2 * i - 1] = before, after
end
return out
`)

// confirmScript is the Redis side of Marks.Confirm. For each allocated number, it returns 1 if the
// number may be given to the client, and 0 if it must be discarded.
var confirmScript = redis.NewScript(shared + `
local was = tonumber(ARGV[2])
local out = {}
for i = 2, #KEYS do
  local key, x = KEYS[i], ARGV[i + 1]
  local mark, last, err = find(key)
  local ok = not err and (turn == was or turn == was + 1)
  if ok and (mark or turn == was) then
    -- Without a mark somebody has overwritten it.
    if not last or not above(last, x) then
      put(key, 'moved:' .. x)
    elseif not mark then
      put(key, 'moving:' .. last)
    end
  elseif ok then
    local upto = redis.call('GET', returned(key))
    ok = upto and not above(x, upto)
  end
  out[#out + 1] = ok and 1 or 0
end
return out
`)

// turnScript switches allocation to this cluster if ARGV[3] is 1, and otherwise to Redis. ARGV[2]
// is the last cutover phase that this cluster recorded.
var turnScript = redis.NewScript(shared + `
if turn < tonumber(ARGV[2]) then return redis.error_reply('LOSTMARKS') end
redis.call('HDEL', KEYS[1], 'starting')
redis.call('HSET', KEYS[1], 'unfinished', 1)
if here ~= (ARGV[3] == '1') then
  redis.call('HINCRBY', KEYS[1], 'turn', 1)
  redis.call('HSET', KEYS[1], 'history', history())
end
return 1
`)

// joinScript registers a node in the cutover's state. ARGV[2] is the node's hash field.
var joinScript = redis.NewScript(shared + `return redis.call('HSETNX', KEYS[1], ARGV[2], 1)`)

// beginScript creates or replaces the cutover's state. Its arguments are the cutover ID, the first
// phase number and the cluster ID. It returns 0 and changes nothing if nodes of another cluster are
// still registered.
var beginScript = redis.NewScript(`
if redis.call('HGET', KEYS[1], 'cluster') ~= ARGV[3] then
  for _, field in ipairs(redis.call('HKEYS', KEYS[1])) do
    if string.sub(field, 1, 5) == 'node:' then return 0 end
  end
end
redis.call('DEL', KEYS[1])
redis.call('HSET', KEYS[1], 'id', ARGV[1], 'turn', ARGV[2], 'cluster', ARGV[3], 'starting', 1)
return 1
`)

// probeScript checks that Redis supports every command that a cutover needs. It uses KEYS[2] as a
// temporary key.
var probeScript = redis.NewScript(`
redis.call('DEL', KEYS[2])
for _, c in ipairs({
  {'SET', 0, 'KEEPTTL'}, {'INCRBY', 1}, {'GET'}, {'EXISTS'}, {'PTTL'}, {'DEL'},
  {'HSET', 'f', 0}, {'HSETNX', 'f', 0}, {'HINCRBY', 'f', 1}, {'HGET', 'f'}, {'HMGET', 'f'}, {'HKEYS'}, {'HGETALL'}, {'HDEL', 'f'},
}) do
  local r = redis.pcall(c[1], KEYS[2], unpack(c, 2))
  if type(r) == 'table' and r.err then
    redis.call('DEL', KEYS[2])
    return redis.error_reply('ERR ' .. c[1] .. ' fails: ' .. r.err)
  end
end
return 1
`)

// inspectScript returns, for each key, the reason why it is not a counter, 'expires' if it has a
// TTL, or an empty string.
var inspectScript = redis.NewScript(values + `
local out = {}
for i, key in ipairs(KEYS) do
  local _, _, err = find(key)
  out[i] = err or redis.call('PTTL', key) >= 0 and 'expires' or ''
end
return out
`)
