package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"time"

	"github.com/raftcask/raftcask/client"
)

func demoClient() *client.Client {
	c, err := client.New(client.Options{Addrs: client.DemoCluster()})
	if err != nil {
		log.Fatal(err)
	}
	return c
}

func ExampleClient_HSet() {
	ctx, c := context.Background(), demoClient()
	defer c.Close()

	fmt.Println(c.HSet(ctx, "user:7", map[string][]byte{"name": []byte("Ada"), "draft": nil}))
	fmt.Println(c.HIncrBy(ctx, "user:7", "logins", 1))
	fmt.Println(c.HDel(ctx, "user:7", "draft"))
	fields, err := c.HGetAll(ctx, "user:7")
	fmt.Printf("%s %v\n", fields, err)
	_, err = c.HGet(ctx, "user:7", "email")
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Output:
	// 2 <nil>
	// 1 <nil>
	// 1 <nil>
	// map[logins:1 name:Ada] <nil>
	// true
}

// A worker keeps each job in a list of its own while it works. After a crash, that list has the
// jobs to repeat.
func ExampleClient_BLMove() {
	ctx, c := context.Background(), demoClient()
	defer c.Close()
	if _, err := c.RPush(ctx, "jobs", []byte("resize 1.png"), []byte("resize 2.png")); err != nil {
		fmt.Println(err)
		return
	}

	for range 2 { // a worker goes on until its context ends
		job, err := c.BLMove(ctx, "jobs", "jobs:worker-1")
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(string(job))
		if _, err := c.LRem(context.WithoutCancel(ctx), "jobs:worker-1", 1, job); err != nil {
			fmt.Println(err)
			return
		}
	}
	// Output:
	// resize 1.png
	// resize 2.png
}

func ExampleClient_SAdd() {
	ctx, c := context.Background(), demoClient()
	defer c.Close()

	fmt.Println(c.SAdd(ctx, "admins", "ada", "bob", "ada"))
	fmt.Println(c.SRem(ctx, "admins", "bob"))
	fmt.Println(c.SIsMember(ctx, "admins", "ada"))
	fmt.Println(c.SMembers(ctx, "admins"))
	// Output:
	// 2 <nil>
	// 1 <nil>
	// true <nil>
	// [ada] <nil>
}

func ExampleClient_ZAdd() {
	ctx, c := context.Background(), demoClient()
	defer c.Close()

	fmt.Println(c.ZAdd(ctx, "points", client.Scored{Member: "ada", Score: 3}, client.Scored{Member: "bob", Score: 5}))
	fmt.Println(c.ZIncrBy(ctx, "points", "ada", 4.5))
	fmt.Println(c.ZRange(ctx, "points", 0, -1))
	fmt.Println(c.ZRangeByScore(ctx, "points", 6, math.Inf(1), 10))
	// Output:
	// 2 <nil>
	// 7.5 <nil>
	// [{bob 5} {ada 7.5}] <nil>
	// [{ada 7.5}] <nil>
}

func ExampleClient_Consume() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	c := demoClient()
	defer c.Close()
	if _, err := c.XAdd(ctx, "mails", map[string][]byte{"to": []byte("ada@example.com")}); err != nil {
		fmt.Println(err)
		return
	}

	options := client.ConsumeOptions{Group: "senders", ClaimAfter: 100 * time.Millisecond} // short only for this example
	err := c.Consume(ctx, "mails", options, func(_ context.Context, mail client.StreamEntry) error {
		fmt.Printf("try %d: %s\n", mail.Deliveries, mail.Fields["to"])
		if mail.Deliveries == 1 {
			return errors.New("the mail server is down") // the entry comes again
		}
		stop()
		return nil
	})
	fmt.Println(err)
	// Output:
	// try 1: ada@example.com
	// try 2: ada@example.com
	// context canceled
}
