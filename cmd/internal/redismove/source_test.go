package redismove

import (
	"bufio"
	"cmp"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
)

// A server may refuse a further connection in the middle of an import, for example when it has too
// many clients. The keys that were to be read through it have not gone away.
func TestRefusedConnectionDoesNotPassForMissingKeys(t *testing.T) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = port.Close() }()
	const refusal = "ERR max number of clients reached"
	answers := map[string]string{"select": "-" + refusal, "get": "$-1"}
	go func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			go func() {
				defer func() { _ = conn.Close() }()
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					if strings.HasPrefix(lines.Text(), "*") && lines.Scan() && lines.Scan() {
						_, _ = io.WriteString(conn, cmp.Or(answers[strings.ToLower(lines.Text())], "-ERR unknown command")+"\r\n")
					}
				}
			}()
		}
	}()
	get := func(database int) (any, error) {
		c := redis.NewClient(&redis.Options{Addr: port.Addr().String(), DB: database, Protocol: 2, DisableIdentity: true, ReadTimeout: -1})
		defer func() { _ = c.Close() }()
		return redisServer(c).one(t.Context(), "GET", "k")
	}
	if value, err := get(1); err == nil || isProblem(err) || !strings.Contains(err.Error(), refusal) {
		t.Errorf("through a refused connection: %v, %v; want an error that ends the import", value, err)
	}
	if value, err := get(0); value != nil || err != nil {
		t.Errorf("a missing key: %v, %v", value, err)
	}
}
