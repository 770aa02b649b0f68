package client_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/client"
)

// An order changes a hash, a list and a JSON value. Its last read sees its own write.
func ExampleSnapshot() {
	ctx := context.Background()
	c := open() // open calls client.New
	defer c.Close()
	_, _ = c.HIncrBy(ctx, "stock", "lamp", 1)

	type customer struct{ Orders []string }
	order := func(name, item string) error {
		_, err := c.Transact(ctx, func(s *client.Snapshot, b *client.Batch) error {
			var who customer
			if err := s.GetJSON(name, &who); err != nil && !errors.Is(err, client.ErrNotFound) {
				return err
			}
			who.Orders = append(who.Orders, item)
			b.SetJSON(name, who)
			b.RPush("to ship", []byte(item))
			b.HIncrBy("stock", item, -1)
			left, err := s.HGet("stock", item)
			if err == nil && string(left) == "-1" {
				return errors.New("sold out")
			}
			return err
		})
		return err
	}
	fmt.Println(order("ada", "lamp"))
	fmt.Println(order("grace", "lamp"))
	fmt.Println(c.LLen(ctx, "to ship"))
	// Output:
	// <nil>
	// sold out
	// 1 <nil>
}

// A command that fails undoes the others.
func ExampleClient_Transact_rollback() {
	ctx := context.Background()
	c := open() // open calls client.New
	defer c.Close()
	_ = c.MSet(ctx, map[string][]byte{"ada": []byte("100"), "grace": []byte("closed")})

	_, err := c.Transact(ctx, func(_ *client.Snapshot, b *client.Batch) error {
		b.IncrBy("ada", -70)
		b.IncrBy("grace", 70)
		return nil
	})
	if failed, ok := errors.AsType[*client.ServerError](err); ok {
		fmt.Println(failed.Command, "has failed")
	}
	balance, _ := c.Get(ctx, "ada")
	fmt.Println(string(balance))
	// Output:
	// INCRBY "grace" has failed
	// 100
}

func ExampleClient_SetJSON() {
	ctx := context.Background()
	c := open() // open calls client.New
	defer c.Close()

	type limits struct{ Users, Files int }
	_ = c.SetJSON(ctx, "limits", limits{Users: 5, Files: 100})
	var got limits
	err := c.GetJSON(ctx, "limits", &got)
	fmt.Println(got, err)
	// Output: {5 100} <nil>
}
