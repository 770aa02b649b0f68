package client_test

import (
	"context"
	"fmt"
	"os"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/node"
)

func ExampleClient_Watch() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "watch")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	n, err := node.Start(ctx, node.Config{Dir: dir, Settings: map[string]string{"segment-bytes": "16MiB"}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer n.Close()
	if err := n.Ready(ctx); err != nil {
		fmt.Println(err)
		return
	}
	c := n.Client() // a client from client.New works too

	for changes, err := range c.Watch(ctx, "config/", client.WithExisting()) {
		if err != nil {
			fmt.Println(err)
			return
		}
		if !changes.Reset {
			e := changes.Events[0]
			fmt.Println(e.Kind, e.Key, string(e.Value))
			return
		}
		fmt.Println("keys at the start:", len(changes.Events))
		for _, key := range []string{"visits", "config/color"} { // only the second one is watched
			if err := c.Set(ctx, key, []byte("green")); err != nil {
				fmt.Println(err)
				return
			}
		}
	}
	// Output:
	// keys at the start: 0
	// set config/color green
}
