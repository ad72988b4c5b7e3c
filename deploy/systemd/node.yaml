# Settings of keelstate-node. `man keelstate-node` lists them all.

# Give each node its own id before its first start. It cannot change afterwards.
node-id: n1
data-dir: /var/lib/keelstate/data
memory: 1GiB

# The node listens on loopback. For a cluster of several machines, set these:
#grpc-addr: 0.0.0.0:7401
#raft-addr: 0.0.0.0:7411
#gossip-addr: 0.0.0.0:7421
#http-addr: 0.0.0.0:7431
#advertise-host: n1.example.com
#join: [n1.example.com:7421, n2.example.com:7421, n3.example.com:7421]
#certs-dir: /etc/keelstate/certs

# Backups. Put AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in /etc/keelstate/environment.
#object-store: s3://bucket/keelstate
#checkpoint-interval: 10m
