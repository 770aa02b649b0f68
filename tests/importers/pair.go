//go:build requirements

package importers

// go.mod raises a user's etcd/api to our version, and older versions of etcd's client do not
// compile with that. This import keeps the matching client in go.mod, so that both rise together.
import _ "go.etcd.io/etcd/client/v3" // only "go mod tidy" reads this file
