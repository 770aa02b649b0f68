package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	etcd "go.etcd.io/etcd/client/v3"
)

// row is one workload. Each request gets users that no other request of the row has had, unless the
// row is warm.
type row struct {
	name           string
	clients, width int     // width is the number of users of a request
	target         float64 // times the earlier release; 0 for none
	warm           bool
	once           bool // a warm row ends with its users too
	everywhere     bool // the clients use all nodes
	beside         bool // the result is the time of another client's SET
	hot            bool // the first hotUsers are cached

	// One of these makes a request.
	resp func(users []int) [][]string
	etcd func(ctx context.Context, c *etcd.Client, user int) error
}

const (
	hotUsers = 1000
	script   = "redis.call('HINCRBY', 'job:' .. ARGV[1], 'tries', 1) return redis.call('INCR', KEYS[1])"
)

var small, job, padding = strings.Repeat("v", 200), strings.Repeat("j", 600), strings.Repeat("p", 3000)

// records has the keys of a user. They take more than a page, so that no read serves two users.
var records = each("SET session:# "+small, "SET visits:# 1", "HSET user:# name "+small, "HSET cart:# item 1", "HSET seen:# at 1",
	"HSET job:# data "+small, "HSET task:# data "+small, "RPUSH queue "+job, "SET page:# "+padding)

var rows = []row{
	{name: "warm SET", clients: 64, width: 1, target: 0.97, warm: true, resp: each("SET new:# x")},
	{name: "warm HSET", clients: 64, width: 1, target: 0.97, warm: true, resp: each("HSET hash:# seen #")},
	{name: "warm GET", clients: 64, width: 1, target: 0.97, warm: true, resp: each("GET session:#")},
	{name: "warm MGET of 100", clients: 8, width: 100, target: 0.97, warm: true, resp: mget},
	{name: "warm LPOP", clients: 64, width: 2, warm: true, once: true, resp: pop},
	{name: "10 MGETs of 100, one value cold", clients: 8, width: 1, target: 0.95, hot: true, resp: mostlyHot},
	{name: "cold GET", clients: 64, width: 1, target: 0.95, resp: each("GET session:#")},
	{name: "cold MGET of 100", clients: 1, width: 100, target: 0.95, resp: mget},
	{name: "cold pipeline of 100 GETs", clients: 1, width: 100, target: 0.95, resp: each("GET session:#")},
	{name: "cold HSET", clients: 64, width: 1, target: 0.95, resp: each("HSET user:# seen 1")},
	{name: "cold INCR through all nodes", clients: 64, width: 1, target: 0.95, everywhere: true, resp: each("INCR visits:#")},
	{name: "cold script", clients: 64, width: 1, target: 0.95, resp: evaluate},
	{name: "cold pipeline of 50 HSETs", clients: 8, width: 50, target: 0.95, resp: each("HSET cart:# item 2")},
	{name: "ms for a SET beside cold HSETs", clients: 64, width: 1, target: 1.05, beside: true, resp: each("HSET seen:# at 2")},
	{name: "cold LPOP", clients: 64, width: 2, target: 0.95, resp: pop}, // the two rows share the queue
	{name: "cold backlog of scripts", clients: 64, width: 1, target: 0.95, resp: takeJob},
	{name: "cold get of etcd's API", clients: 64, width: 1, target: 0.95, etcd: etcdGet},
	{name: "cold list of 100, etcd's API", clients: 1, width: 400, target: 0.95, etcd: etcdList},
	{name: "cold put of etcd's API", clients: 64, width: 1, target: 0.95, etcd: etcdPut},
}

// each sends some commands for each user, whose number replaces #.
func each(commands ...string) func(users []int) [][]string {
	return func(users []int) (pipeline [][]string) {
		for _, user := range users {
			for _, command := range commands {
				pipeline = append(pipeline, strings.Split(strings.ReplaceAll(command, "#", strconv.Itoa(user)), " "))
			}
		}
		return pipeline
	}
}

func mget(users []int) [][]string {
	args := append(make([]string, 0, 1+len(users)), "MGET")
	for _, user := range users {
		args = append(args, "session:"+strconv.Itoa(user))
	}
	return [][]string{args}
}

func mostlyHot(users []int) (pipeline [][]string) {
	some := make([]int, 100)
	for first := 0; first < hotUsers; first += len(some) {
		for i := range some {
			some[i] = first + i
		}
		if first == 0 {
			some[0] = users[0]
		}
		pipeline = append(pipeline, mget(some)...)
	}
	return pipeline
}

func pop([]int) [][]string { return [][]string{{"LPOP", "queue"}} }

// takeJob pops an id, and reads its job. The ids are in another order than the jobs on the disk.
func takeJob([]int) [][]string {
	const take = "local job = 'task:' .. redis.call('LPOP', KEYS[1]) redis.call('HINCRBY', job, 'taken', 1) return redis.call('HGET', job, 'data')"
	return [][]string{{"EVAL", take, "1", "ids"}}
}

func evaluate(users []int) [][]string {
	return [][]string{{"EVAL", script, "1", "done", strconv.Itoa(users[0])}}
}

// etcdKey puts 100 users under a prefix. They are written in random order.
func etcdKey(user int) string { return fmt.Sprintf("/%d/%d", user/100, user) }

func etcdGet(ctx context.Context, c *etcd.Client, user int) error {
	_, err := c.Get(ctx, etcdKey(user))
	return err
}

func etcdList(ctx context.Context, c *etcd.Client, user int) error {
	_, err := c.Get(ctx, fmt.Sprintf("/%d/", user/100), etcd.WithPrefix())
	return err
}

func etcdPut(ctx context.Context, c *etcd.Client, user int) error {
	_, err := c.Put(ctx, etcdKey(user), small)
	return err
}
