# Three nodes of a cluster on one machine, to try how it is to be set up. For use, give
# every node a machine of its own. Checkpoints go to a volume that the nodes share; for
# S3, set the variables of x-environment before the first start.
#
#   docker compose -f deploy/compose.yaml up --build -d
#   docker compose -f deploy/compose.yaml run --rm keelctl cluster status
#   docker compose -f deploy/compose.yaml run --rm keelctl checkpoint create
#   docker compose -f deploy/compose.yaml down            # data stays; with -v it goes
#
# From the machine itself: keelctl --endpoints 127.0.0.1:7401 works too, since
# any published port leads to all nodes (docs/connecting.md). TestCompose of cmd/node
# holds this file to the settings that the node knows, and `make test-containers` runs it.
name: keelstate

x-node: &node
  image: keelstate:local
  init: true
  restart: on-failure
  # A stop transfers leadership first; KEELSTATE_DRAIN_TIMEOUT is 30 s by default.
  stop_grace_period: 45s
  healthcheck: &alive
    test: [CMD, curl, -fsS, "http://127.0.0.1:7431/livez"]
    interval: 5s
    timeout: 3s
    retries: 12

# The same for all nodes. The credentials are what the store's library looks for
# itself; they are no settings.
x-environment: &environment
  KEELSTATE_DATA_DIR: /var/lib/keelstate/data
  KEELSTATE_GRPC_ADDR: 0.0.0.0:7401
  KEELSTATE_RAFT_ADDR: 0.0.0.0:7411
  KEELSTATE_GOSSIP_ADDR: 0.0.0.0:7421
  KEELSTATE_HTTP_ADDR: 0.0.0.0:7431
  KEELSTATE_JOIN: n1:7421,n2:7421,n3:7421
  KEELSTATE_MEMORY: ${KEELSTATE_MEMORY:-512MiB}
  KEELSTATE_OBJECT_STORE: ${KEELSTATE_OBJECT_STORE:-file:///var/lib/keelstate-checkpoints}
  KEELSTATE_OBJECT_STORE_ENDPOINT: ${KEELSTATE_OBJECT_STORE_ENDPOINT:-}
  KEELSTATE_OBJECT_STORE_REGION: ${KEELSTATE_OBJECT_STORE_REGION:-}
  AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID:-}
  AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY:-}

services:
  n1:
    <<: *node
    # One service builds the image for all, so that RocksDB is compiled once.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    command: [--node-id, n1, --advertise-host, n1, --zone, a]
    environment: *environment
    ports: ["127.0.0.1:7401:7401", "127.0.0.1:7431:7431"]
    volumes: ["n1:/var/lib/keelstate", "checkpoints:/var/lib/keelstate-checkpoints"]
  n2:
    <<: *node
    command: [--node-id, n2, --advertise-host, n2, --zone, b]
    environment: *environment
    ports: ["127.0.0.1:7402:7401", "127.0.0.1:7432:7431"]
    volumes: ["n2:/var/lib/keelstate", "checkpoints:/var/lib/keelstate-checkpoints"]
  n3:
    <<: *node
    command: [--node-id, n3, --advertise-host, n3, --zone, c]
    environment: *environment
    ports: ["127.0.0.1:7403:7401", "127.0.0.1:7433:7431"]
    volumes: ["n3:/var/lib/keelstate", "checkpoints:/var/lib/keelstate-checkpoints"]

  # Initializes the cluster. A second run changes nothing.
  init:
    image: keelstate:local
    entrypoint: [keelctl]
    command: [cluster, init, --nodes, "n1=n1:7411,n2=n2:7411,n3=n3:7411", --timeout, 90s]
    environment: {KEELSTATE_ENDPOINTS: "n1:7401,n2:7401,n3:7401"}
    # In place of the image's volume, which every `down` would leave behind.
    tmpfs: [/var/lib/keelstate]
    depends_on:
      n1: {condition: service_healthy}
      n2: {condition: service_healthy}
      n3: {condition: service_healthy}

  # The command line, among the nodes.
  keelctl:
    image: keelstate:local
    entrypoint: [keelctl]
    environment: {KEELSTATE_ENDPOINTS: "n1:7401,n2:7401,n3:7401"}
    profiles: [tools]

volumes:
  n1:
  n2:
  n3:
  checkpoints:
