package lock

// This file has the part of a lock that runs on the leader.
//
//	NAME               the holder's id; it expires
//	NAME:token         the counter, which has the last token; it expires, and a release deletes it
//	NAME:lock-line     a sorted set of the waiters' ids, by their tickets
//	NAME:lock-line:ID  a waiter's place; it expires unless the waiter repeats its attempt
//	NAME:lock-state    a hash with the times of the gaps, and the shortest life of a place
//
// NAME alone decides who holds the lock. The last three keys only decide who comes next, so losing
// them does no more harm than a change of order. They expire with the last place.

import (
	"time"

	"github.com/raftcask/raftcask/client"
)

// script runs one of the two functions in operationsLua. KEYS are NAME and NAME:token. ARGV has the
// function's name, the caller's id, its time to live in ms, and the function's arguments. One
// script serves both functions, so that the leader already knows it at a release.
var script = client.NewScript(commonLua + tokensLua + lineLua + gapsLua + operationsLua)

const (
	tokenSuffix = ":token"
	placeInfix  = ":lock-line:"
	// longestPlace limits the life of a place, and so the delay by dead waiters. commonLua has it
	// too.
	longestPlace = 14 * time.Second
)

const commonLua = `
local call, may = redis.call, redis.acl_check_cmd
local name, counter, me, ttl = KEYS[1], KEYS[2], ARGV[2], tonumber(ARGV[3])
local placeLife, counterLife = math.min(ttl, 14000), math.max(ttl, 60000)
local line, state = name .. ':lock-line', name .. ':lock-state'
local function place(id) return name .. '` + placeInfix + `' .. id end
`

// tokensLua issues tokens that rise even if the counter is lost or set back.
//
// A token never exceeds the revision of the write that issues it. So the cluster's revision is a
// floor: no earlier token is above it, and a restore raises it. The revision of NAME is a floor
// too, while its holder has not changed. A revision is -1 until its write has an index in the log.
// Without a floor, the holder gets the token 0, and makes another attempt for a real one.
//
// So the counter may expire, even if an earlier release has stored it for ever. Only a counter above
// the floor keeps its life: it was set by hand or imported, and nothing else knows the last token.
const tokensLua = `
local function clusterRevision(prefix)
  if not may('RANGE', prefix) then return -1 end
  return call('RANGE', prefix, 'COUNT', '1', 'NOVALUES')[1]
end

local function issue(floor)
  if floor < 0 then return 0 end
  local last = tonumber(call('GET', counter) or 0)
  if not last or last % 1 ~= 0 or last >= 2^53 - 1 then
    error('the key with the last token must hold a whole number below 2^53 - 1')
  end
  local token = math.max(last, floor) + 1
  if last > floor then
    call('SET', counter, token, 'KEEPTTL')
  else
    call('SET', counter, token, 'PX', counterLife)
  end
  return token
end

local function ownToken(held, plain)
  local floor = plain and -1 or clusterRevision(counter)
  if floor < 0 and held then floor = call('GETREV', name)[2] end
  return issue(floor)
end
`

// lineLua keeps the line of waiters.
//
// Each waiter watches its place, which join writes and notify changes. The type notification
// (reply.go) describes its values.
//
// A handed lock expires when the place would have expired. So the waiter can tell the lock's end by
// its own clock, however late it hears of the lock. And waiters that die together are all gone
// after the life of a place, whether or not some of them were handed the lock.
//
// After a restore, NAME may be older than tokens that were issued since. So the floor of a handed
// token includes the revision of the place. A place from before the restore does no harm: its
// waiter has lost its watch, and makes another attempt.
//
// A ticket is at least the cluster's revision. So a waiter whose place has expired in an outage can
// return with its ticket, ahead of those who came later.
const lineLua = `
local function mayUseLine()
  return may('ZADD', line, '0', me) and may('CHANGES', 'KEY', line, 'KEY', state, 'KEY', place(me))
end

local function firstWaiter()
  if call('EXISTS', line) == 0 then return nil end
  while true do
    local id = call('ZRANGE', line, '0', '0')[1]
    if not id or call('EXISTS', place(id)) == 1 then return id end
    call('ZREM', line, id)
  end
end

local function lastWaiter()
  local last = call('ZRANGE', line, '-1', '-1', 'WITHSCORES')
  return last[1], tonumber(last[2] or 0)
end

local function newTicket(revision)
  while true do
    local id, ticket = lastWaiter()
    if not id or call('EXISTS', place(id)) == 1 then return math.max(ticket + 1, revision) end
    call('ZREM', line, id)
  end
end

local function notify(id, floor)
  local attempt = string.match(call('GET', place(id)), '^%d+')
  call('SET', place(id), string.format('%s drop %.0f', attempt, issue(floor)), 'KEEPTTL')
end

local function handedFloor(id)
  if not may('GETREV', name) or not may('GETREV', place(id)) then return -1 end
  local held, waits = call('GETREV', name)[2], call('GETREV', place(id))[2]
  return math.min(held, waits) < 0 and -1 or math.max(held, waits)
end

local function handOver(id, floor)
  call('SET', name, id, 'PX', math.max(call('PTTL', place(id)), 1))
  call('ZREM', line, id)
  notify(id, floor)
end

local function outlastMe(key)
  if call('PTTL', key) < placeLife then call('PEXPIRE', key, placeLife) end
end
`

// gapsLua lets users without the rights for the line have the lock. These outsiders leave no trace
// while they wait, and can take only a free lock.
//
// So now and then a release leaves a gap, in which the line does not take the lock. An outsider
// needs about three round trips. The first attempt in the gap shows how long one takes, and sets
// the gap's end. Unused gaps take a fiftieth of the time, unless round trips exceed 50 ms. If the
// counter shows that a gap was used, the next one comes when the present waiters have had the lock.
// For that reason an outsider's release leaves the counter to expire.
//
// The function now does without TIME, which an ACL of @read and @write lacks.
const gapsLua = `
local shortestGap, longestGap, tripsPerGap, gapsPerInterval, longestInterval = 20, 1000, 4, 50, 10000

local function now() return call('PEXPIRETIME', line) - call('PTTL', line) end

local function gapIsDue(first)
  local due, round = unpack(call('HMGET', state, 'due', 'round'))
  if not due then return false end
  if now() >= tonumber(due) then return true end
  return round and tonumber(call('ZSCORE', line, first)) > tonumber(round)
end

local function openGap()
  call('HDEL', state, 'length', 'round')
  call('HSET', state, 'began', now(), 'token', call('GET', counter) or '')
end

local function advanceGap(holder)
  local began, length, token = unpack(call('HMGET', state, 'began', 'length', 'token'))
  if not began then return 0 end
  local passed = math.abs(now() - began)
  if not length then
    length = math.min(math.max(tripsPerGap * passed, shortestGap), longestGap)
    call('HSET', state, 'length', length)
  end
  if holder then return 0 end
  local left = length - passed
  if left > 0 then return left end
  call('HDEL', state, 'began')
  call('HSET', state, 'due', now() + math.min(gapsPerInterval * length, longestInterval))
  if token ~= (call('GET', counter) or '') then
    local _, ticket = lastWaiter()
    call('HSET', state, 'round', ticket)
  end
  return 0
end
`

// operationsLua has what callers ask for. Both functions may be repeated.
//
// reply.go describes what they return.
//
// attempt takes the lock, or else joins the line or renews the caller's place. A waiter must return
// within the shortest life of a place, because the lock may be handed to a waiter that then dies.
//
// leave gives up the lock and the place. If an attempt may still be on its way, the place says
// "left" for one time to live, which makes the attempt void.
const operationsLua = `
local function join(number, ticket, pause)
  local revision = clusterRevision(place(me))
  if ticket == 0 then ticket = tonumber(call('ZSCORE', line, me) or newTicket(revision)) end
  call('ZADD', line, ticket, me)
  call('SET', place(me), number .. ' drop', 'PX', placeLife)
  outlastMe(line)
  local shortest = tonumber(call('HGET', state, 'ttl') or placeLife + 1)
  if placeLife < shortest then
    call('HSET', state, 'ttl', placeLife)
    call('HSETNX', state, 'due', now() + gapsPerInterval * shortestGap)
  end
  outlastMe(state)
  local isFirst = call('ZRANGE', line, '0', '0')[1] == me
  return {-1, math.min(pause, shortest), ticket, revision, isFirst and 1 or 0}
end

local function untilExpiry()
  local left = may('PTTL', name) and call('PTTL', name) or -1
  return left < 0 and ttl or left + 1
end

local function leaveLine(inDoubt)
  local wasFirst = false
  if call('EXISTS', line) == 1 then
    wasFirst = firstWaiter() == me
    call('ZREM', line, me)
  end
  if inDoubt then call('SET', place(me), 'left', 'PX', ttl) else call('DEL', place(me)) end
  return wasFirst
end

local function attempt(manner, number, ticket)
  if not may('GETREV', name) then
    return redis.error_reply('NOPERM a lock needs the command GETREV for its fencing token: allow it with ACL SETUSER USER +getrev')
  end
  local lined = manner ~= 'plain' and mayUseLine()
  if lined and call('GET', place(me)) == 'left' then return {-1, ttl, 0, 0, 0} end
  local holder = call('GET', name)
  local first = lined and firstWaiter()
  local gapLeft = first and advanceGap(holder) or 0
  local free = not holder and gapLeft == 0
  local myTurn = free and (not first or first == me)
  if holder == me or myTurn then
    local token = ownToken(holder == me, manner == 'plain')
    call('SET', name, me, 'PX', ttl)
    if first then
      call('ZREM', line, me)
      call('DEL', place(me))
    end
    return {token, 0, 0, 0, 0}
  end
  if free then handOver(first, -1) end
  local pause = gapLeft > 0 and gapLeft or untilExpiry()
  if lined and manner == 'wait' then return join(number, tonumber(ticket), pause) end
  return {-1, pause, 0, 0, 0}
end

local function leave(inDoubt)
  local lined = mayUseLine()
  local holder = call('GET', name)
  local wasFirst = lined and leaveLine(inDoubt == 'true')
  local first = lined and firstWaiter()
  if holder ~= me then
    if first and (wasFirst or not holder) then notify(first, -1) end
    return 0
  end
  if first and not gapIsDue(first) then
    handOver(first, handedFloor(first))
    return 1
  end
  call('DELEX', name)
  if lined and may('PTTL', counter) and call('PTTL', counter) >= 0 then call('DELEX', counter) end
  if first then
    openGap()
    notify(first, -1)
  elseif lined then
    call('DEL', state)
  end
  return 1
end

if ARGV[1] == 'leave' then return leave(ARGV[4]) end
return attempt(unpack(ARGV, 4))
`
