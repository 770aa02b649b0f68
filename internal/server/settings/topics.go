package settings

import "strings"

// Topic is a group of flags in the help of "raftcask serve", and in the reference of the settings.
type Topic struct {
	Title string
	Flags []string
}

// Topics returns the visible settings by subject. The ones that most nodes need come first.
func Topics() []Topic {
	topic := func(title, flags string) Topic { return Topic{Title: title, Flags: strings.Fields(flags)} }
	return []Topic{
		topic("Everyday settings", "config id data join secret-file password-file tls-cert tls-key"),
		topic("Addresses", "resp-addr http-addr peer-addr gossip-addr resp-advertise http-advertise peer-advertise gossip-advertise plain-addr"),
		topic("Cluster", "zone voters non-voter replace-after bootstrap-expect manual-repair max-level read-lease stop-timeout"),
		topic("Security", "tls-client-ca http-api tls-optional mtls-optional peer-cert peer-key peer-ca reset-default-user insecure"),
		topic("Clients and scripts", "max-clients client-memory idle-timeout leader-wait script-time script-memory"),
		topic("Job queues", "at-most-once redeliver"),
		topic("Redis Sentinel and Cluster", "sentinel-addr sentinel-advertise sentinel-name redis-mode single-redis"),
		topic("etcd's API", "etcd-addr etcd-advertise etcd-history etcd-progress-interval etcd-max-request-bytes etcd-max-txn-ops"),
		topic("Storage", "max-memory max-value-bytes segment-bytes snapshot-bytes trailing-bytes"),
		topic("Logs", "log-level log-format audit-log"),
	}
}
