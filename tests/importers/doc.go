// Package importers builds users' programs that import raftcask beside the clients of etcd, Consul
// and Redis. Each program is a module outside the checkout.
package importers
