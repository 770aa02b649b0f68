apiVersion: v2
name: raftcask
description: A replicated key-value store with the protocols of Redis, etcd and Consul
type: application
version: 0.2.0
kubeVersion: ">=1.30.0-0" # the image has no shell, so the pause before a stop needs the sleep action
home: https://github.com/raftcask/raftcask
