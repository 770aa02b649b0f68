# The settings of one node. Each flag of "raftcask serve" is a key here; "man raftcask" lists them.
# The same file is right for the first start and for all later ones.
#
# docs/install.md has the steps for a new cluster. In short: copy the secret and the password to
# /etc/raftcask, fill in id, join and the addresses, and run "systemctl enable --now raftcask" on
# every machine. Then run "raftcask cluster init" once.

# The node's name, different on each machine. The first start stores it in the data directory.
#id: n1

# The data directory, on any disk. The unit makes it, and gives it to the user raftcask.
data: /var/lib/raftcask

# The cluster's secret, and the password of the user default. Make each file once, with
# "raftcask secret > FILE", and copy it to every machine.
secret-file: /etc/raftcask/secret
password-file: /etc/raftcask/password

# The gossip addresses of all nodes, this one included. A node with an empty data directory waits
# for them. For three machines, write [10.0.0.1:10379, 10.0.0.2:10379, 10.0.0.3:10379]. As shipped,
# the node is alone, and "raftcask cluster init" needs --nodes 1.
join: [127.0.0.1:10379]

# Where the node listens. The default is 127.0.0.1, which no other machine reaches. Without a host,
# the node listens on all addresses.
#
# Clients, with the Redis protocol:
#resp-addr: ":7379"
# Health, metrics, the HTTP API and the console ("http-api: off" leaves only the first two):
#http-addr: ":8379"
# The other nodes; gossip uses TCP and UDP:
#peer-addr: ":9379"
#gossip-addr: ":10379"

# For programs that are set up for Redis Sentinel: a port that answers as a Sentinel, and the master's
# name.
#sentinel-addr: ":26379"
#sentinel-name: mymaster

# For programs that are written for Redis Cluster.
#redis-mode: cluster

# A popped element that may not have reached its client returns to its key. Name the keys for which
# that must not happen, such as semaphores. The cluster stores an edit for all nodes.
#at-most-once: ["semaphore:*"]

# TLS for clients, on all their ports. The secret protects the traffic between nodes.
# After a renewal, run "systemctl reload raftcask".
#tls-cert: /etc/raftcask/tls.crt
#tls-key: /etc/raftcask/tls.key
# Serve clients without TLS too, while TLS is added to a running cluster (docs/hardening.md).
#tls-optional: true

# The largest number of nodes that vote. Further nodes are standbys, which replace lost voters.
#voters: 5

# The longest value. It must be the same on all nodes.
#max-value-bytes: 16MiB

# The log goes to the journal.
#log-level: info
#log-format: text
