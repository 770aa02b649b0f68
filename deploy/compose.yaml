# Three nodes on one machine, to try containers out: `make image`, then `docker compose -p raftcask -f deploy/compose.yaml up -d`.
# Create the cluster once: `docker compose -p raftcask -f deploy/compose.yaml exec n1 /raftcask cluster init`.
# `down` in place of `up -d` stops the nodes, and `down -v` also deletes their data.
# All three share this machine's disk and power; a cluster that is to survive a machine needs three machines.
version: "3.7" # read by docker-compose 1; newer ones ignore it

x-node: &node
  image: raftcask:latest
  restart: unless-stopped
  stop_grace_period: 30s # time to hand leadership over
  env_file: secret.env # `make image` makes it once: the cluster's secret, and the password for clients
  environment:
    RAFTCASK_JOIN: n1:10379,n2:10379,n3:10379
  healthcheck:
    test: ["CMD", "/raftcask", "health"]
    interval: 10s
    timeout: 5s
    start_period: 30s

services:
  n1:
    <<: *node
    hostname: n1
    command: ["serve", "--id", "n1"]
    ports: ["127.0.0.1:7379:7379", "127.0.0.1:8379:8379"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    hostname: n2
    command: ["serve", "--id", "n2"]
    ports: ["127.0.0.1:7380:7379", "127.0.0.1:8380:8379"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    hostname: n3
    command: ["serve", "--id", "n3"]
    ports: ["127.0.0.1:7381:7379", "127.0.0.1:8381:8379"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:
