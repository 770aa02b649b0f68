package node_test

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"

	"github.com/raftcask/raftcask/node"
)

func ExampleStart() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	ctx := context.Background()
	for range 2 {
		n, err := node.Start(ctx, node.Config{Dir: dir})
		check(err)
		check(n.Ready(ctx))
		starts, err := n.Client().Incr(ctx, "starts")
		check(err)
		fmt.Println(starts)
		check(n.Close())
	}
	// Output:
	// 1
	// 2
}

// Three copies of a program form a cluster. One of them gets the flag -init at its first start.
func ExampleNode_Init() {
	addr := flag.String("addr", "127.0.0.1:10379", "the address of this copy")
	create := flag.Bool("init", false, "create the cluster")
	flag.Parse()

	ctx := context.Background()
	n, err := node.Start(ctx, node.Config{
		Dir: "data", Addr: *addr, Join: []string{"127.0.0.1:10379", "127.0.0.1:10380", "127.0.0.1:10381"},
	})
	check(err)
	if *create {
		check(n.Init(ctx))
	}
	check(n.Ready(ctx))
	fmt.Println(n.Client().Incr(ctx, "starts"))
	check(n.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
