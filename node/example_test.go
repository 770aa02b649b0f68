package node_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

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

// A second node joins the cluster of a first one.
func ExampleStart_join() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	ctx := context.Background()
	first, err := node.Start(ctx, node.Config{Dir: filepath.Join(dir, "first")})
	check(err)
	check(first.Ready(ctx))
	check(first.Client().Set(ctx, "greeting", []byte("hello")))

	second, err := node.Start(ctx, node.Config{Dir: filepath.Join(dir, "second"), Join: []string{first.Addr("gossip-addr")}})
	check(err)
	check(second.Ready(ctx))
	value, err := second.Client().Get(ctx, "greeting")
	check(err)
	fmt.Println(string(value))

	check(second.Close())
	check(first.Close())
	// Output: hello
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
