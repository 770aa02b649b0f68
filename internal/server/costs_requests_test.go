package server

// The rows of the table of costs.

import (
	"strings"

	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
)

// costRow is a request of a real program. Its steps are written as costClient.send explains.
type costRow struct {
	name string
	once []string // fills the cluster
	// data is stored for each request. Each step lies on pages of its own.
	data []string
	// queue is stored before each measurement, for all of its requests together: * is their number.
	queue  string
	before string // is sent before each request; all of its costs count but its time
	steps  []string
	heavy  bool // it is measured with fewer requests
	uneven bool // its time varies by a whole round trip, so it is measured with more requests
	sdk    bool // its steps need the SDK
	change func(cfg *Config)
}

func steps(all ...string) []string { return all }

const (
	takeJobScript = `EVAL "local job = 'job:' .. redis.call('RPOPLPUSH', KEYS[1], KEYS[2]) redis.call('SET', job .. ':lock', 'me', 'PX', 900000) ` +
		`redis.call('HINCRBY', job, 'taken', 1) return redis.call('HGET', job, 'data')" 2 wait active`
	unlockScript = `EVAL "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end" 1 lock:# me`
	windowScript = `EVAL "redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, 1) redis.call('ZADD', KEYS[1], ARGV[1], 'now') return redis.call('ZCARD', KEYS[1])" 1 window:# ^`
	longScript   = `EVAL "for i = 1, 400 do redis.call('EXISTS', KEYS[1]) end return redis.call('INCR', KEYS[1])" 1 report`
)

var (
	oneString  = steps("SET k:# {200}")
	tenStrings = steps("<10|SET k:#:@ {200};_;>")
	oneEtcdKey = steps("etcd put /pods/# {1000}")
	oneKVKey   = steps("PUT /v1/kv/app/# {200}")
)

var costRows = []costRow{
	{name: "SET", data: oneString, steps: steps("SET k:# {200}")},
	{name: "GET", data: oneString, steps: steps("GET k:#")},
	{name: "GET with a read lease", data: oneString, steps: steps("GET k:#"), change: func(cfg *Config) { cfg.ReadLease = true }},
	{name: "stale GET", data: oneString, steps: steps("RAFTCASK READ ANY GET k:#")},
	{name: "stale GET with too low a bound", data: oneString, steps: steps("RAFTCASK READ 1 GET k:#")},
	{name: "GET of an expired key", before: "SET k:# v PX 1", steps: steps("?GET k:#")},
	{name: "MGET of 10 keys", data: tenStrings, steps: steps("MGET <10|k:#:@ >")},
	{name: "SCAN", data: oneString, steps: steps("SCAN 0")},
	{name: "KEYS beside an expired key", before: "SET k:# v PX 1", steps: steps("KEYS k*")},
	{name: "DELPREFIX of 3 keys", before: "MSET <3|d:#:@ v >", steps: steps("DELPREFIX d:#:")},
	{name: "INCR with ONCE", data: steps("SET n:# 1"), steps: steps("ONCE 0123456789ab% ^ INCR n:#")},
	{name: "SET NX that is refused", data: oneString, steps: steps("?SET k:# v NX")},
	{name: "poll of an empty queue", steps: steps("?RPOP empty")},
	{name: "PUBLISH", steps: steps("PUBLISH news {200}")},
	{name: "SUBSCRIBE", steps: steps("SUBSCRIBE result:^")},

	{name: "pipeline of 10 GETs", data: tenStrings, steps: steps("<10|GET k:#:@;>")},
	{name: "pipeline of 10 STRLENs", data: tenStrings, steps: steps("<10|STRLEN k:#:@;>")},
	{name: "pipeline of 10 GETs and SETs", data: tenStrings, steps: steps("<10|GET k:#:@;SET k:#:@ {200};>")},
	{name: "pipeline with PING and SELECT", steps: steps("SET k:# v;PING;SELECT 1;SET k:# v;SELECT 0")},
	{name: "pipeline with a wide read", steps: steps("SET k:# v;EXISTS <520|a >"), heavy: true},
	{name: "transaction that only reads", data: oneString, steps: steps("MULTI;GET k:#;TTL k:#;EXEC")},
	{name: "WATCH and GET, then a transaction", data: oneString, steps: steps("WATCH k:#;GET k:#", "MULTI;SET k:# {200};EXEC")},
	{name: "EVAL_RO", data: oneString, steps: steps(`EVAL_RO "return redis.call('GET', KEYS[1])" 1 k:#`)},
	{
		name: "FCALL_RO", data: oneString, steps: steps("FCALL_RO get 1 k:#"),
		once: steps(`FUNCTION LOAD "\x23!lua name=l\nredis.register_function{function_name='get', flags={'no-writes'}, callback=function(k) return redis.call('GET', k[1]) end}"`),
	},
	{name: "long script, then GET and INCR of its key", steps: steps(longScript, "GET report", "INCR report"), heavy: true, change: computeSlowly},

	{name: "Sidekiq: push a job", steps: steps("MULTI;SADD queues default;LPUSH queue:default {300};EXEC")},
	{name: "Sidekiq: take a job", queue: "<*|LPUSH queue:default {300};_;>", steps: steps("BRPOP queue:critical queue:default 2"), change: asJobs},
	{
		name: "Celery: take and acknowledge a job", queue: "<*|LPUSH celery {900};_;>", change: asJobs,
		steps: steps("BRPOP celery 1", "MULTI;ZADD unacked_index ^ tag#;HSET unacked tag# {900};EXEC", "MULTI;ZREM unacked_index tag#;HDEL unacked tag#;EXEC"),
	},
	{
		name: "RQ: take and start a job", data: steps("HSET rq:job:# data {300} status queued"), queue: "RPUSH rq:queue <*|id@ >", change: asJobs,
		steps: steps("BLPOP rq:queue 405", "HGETALL rq:job:#", "MULTI;HSET rq:job:# status started;HSET rq:worker:% job #;EXPIRE rq:worker:% 480;EXEC"),
	},
	{name: "LPUSH, then BRPOP", steps: steps("LPUSH q:% {300};BRPOP q:% 1")},
	{name: "BRPOP that times out", steps: steps("?BRPOP empty 0.001")},
	{name: "job for a waiting worker", before: "&BRPOP jobs 0", steps: steps("LPUSH jobs {300}", "&")},
	{name: "take a job of 32 KB", once: steps("<400|LPUSH big {32000};>"), queue: "<*|LPUSH big {32000};>", steps: steps("RPOP big"), heavy: true},
	{name: "script that pops an id and reads its job", queue: "DEL active;<*|HSET job:10@ data {300};_;>LPUSH wait <*|10@ >", steps: steps(takeJobScript)},

	{name: "lock and unlock", steps: steps("SET lock:# me NX PX 30000", unlockScript)},
	{name: "client/lock: a free lock", steps: steps("lock lock:#"), sdk: true},
	{name: "client/lock: one lock for all", steps: steps("lock shared"), sdk: true},
	{name: "renew a lock", data: steps("SET lock:# me"), steps: steps("SET lock:# me IFEQ me PX 900000")},
	{name: "session: SET and EXPIRE", data: oneString, steps: steps("SET k:# {200};EXPIRE k:# 9999")},
	{name: "session: DEL and HSET", data: steps("HSET s:# cart {200}"), steps: steps("MULTI;DEL s:#;HSET s:# cart {200};EXEC")},
	{name: "session: HGETALL and EXPIRE", data: steps("HSET s:# cart {200}"), steps: steps("HGETALL s:#;PEXPIRE s:# 9999999")},
	{name: "session: renew 20 KB", data: steps("SET k:# {20000} EX 9999;EXPIRE k:# 9999;EXPIRE k:# 9999"), steps: steps("EXPIRE k:# 9998"), heavy: true},
	{name: "APPEND to 20 KB", data: steps("SET k:# {20000};APPEND k:# x"), steps: steps("APPEND k:# {40}"), heavy: true},
	{name: "rate limit: INCR and EXPIRE", data: steps("SET n:# 1"), steps: steps("MULTI;INCR n:#;EXPIRE n:# 9999;EXEC")},
	{name: "rate limit: script", data: steps("DEL window:#;ZADD window:# 1 a 2 b"), steps: steps(windowScript)},
	{name: "ZADD to a large set", once: steps("ZADD board <2000|@ player@ >"), steps: steps("ZADD board ^ player#")},

	{name: "XADD", steps: steps("XADD events MAXLEN ~ 1000 * f {300}")},
	{name: "XREAD of 5 entries", data: steps("DEL s:#;<24|XADD s:# 1-@ f {600};_;>"), steps: steps("XREAD COUNT 5 STREAMS s:# 0"), heavy: true},
	{name: "XREADGROUP", once: steps("XGROUP CREATE s g 0 MKSTREAM"), queue: "<*|XADD s * f {300};_;>", steps: steps("XREADGROUP GROUP g c% COUNT 1 BLOCK 1000 STREAMS s >")},
	{name: "LRANGE of 5 elements", data: steps("DEL l:#;<24|RPUSH l:# {600};_;>"), steps: steps("LRANGE l:# 0 4"), heavy: true},
	{name: "one batch of 10 from a list", queue: "<*|DEL l:@;RPUSH l:@ " + strings.Repeat("{500} ", 100) + ";_;>", steps: steps("LPOP l:# 10"), heavy: true},
	{
		name: "one batch of 10 from a stream", data: steps("DEL s:#;<80|XADD s:# 1-@ f {500};>XGROUP CREATE s:# g 0"),
		steps: steps("XREADGROUP GROUP g c COUNT 10 STREAMS s:# >"), heavy: true,
	},
	{name: "LPOS of the fourth element", data: steps("DEL l:#;<24|RPUSH l:# @{600};_;>"), steps: steps("LPOS l:# 3{600}"), heavy: true},

	{name: "etcd: get", data: oneEtcdKey, steps: steps("etcd get /pods/#")},
	{name: "etcd: compare and put", data: oneEtcdKey, steps: steps("etcd update /pods/# {1000}")},
	{name: "etcd: list 3 keys", data: steps("etcd put /ns/#/a {1000}", "etcd put /ns/#/b {1000}", "etcd put /ns/#/c {1000}"), steps: steps("etcd list /ns/#/")},
	{name: "etcd: start a watch", steps: steps("etcd watch /pods/#")},
	{name: "etcd: put, until its event", data: oneEtcdKey, before: "etcd watch /pods/#", steps: steps("etcd put /pods/# {1000}", "etcd event -")},
	{name: "etcd: renew a lease", once: steps("etcd grant -"), steps: steps("etcd renew -")},
	{name: "Consul: get", data: oneKVKey, steps: steps("GET /v1/kv/app/#")},
	{name: "Consul: put", data: oneKVKey, steps: steps("PUT /v1/kv/app/# {200}")},
	{name: "Consul: list 3 keys", data: steps("<3|SET app/#/@ {200};_;>"), steps: steps("GET /v1/kv/app/#/?recurse")},
	{name: "Consul: put, until a blocking query returns", data: oneKVKey, before: "&GET /v1/kv/app/#?index=", steps: steps("PUT /v1/kv/app/# ^{200}", "&")},
}

// asJobs makes a node treat the rows' filler as it treats the jobs of a library.
func asJobs(cfg *Config) { cfg.Policy.Redeliver, _ = redeliver.ParsePatterns("*") }
