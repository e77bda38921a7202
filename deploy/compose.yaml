# Three nodes on one machine, for development and tests. See docs/containers.md.
#
#   docker compose -f deploy/compose.yaml up --wait
#   export LOCKSTEAD_ENDPOINTS=http://127.0.0.1:7401,http://127.0.0.1:7402,http://127.0.0.1:7403
#
# The nodes have no TLS and ask for no key, so their ports are published on loopback only.
name: lockstead

x-node: &node
  image: ${LOCKSTEAD_IMAGE:-localhost/lockstead:0.9.0}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # A node hands leadership over before it exits.
  stop_grace_period: 15s

x-options: &options
  LOCKSTEAD_DATA_DIR: /data
  LOCKSTEAD_LISTEN: 0.0.0.0:7401
  LOCKSTEAD_PEER_LISTEN: 0.0.0.0:7501
  LOCKSTEAD_ALLOW_UNAUTHENTICATED: "true"
  LOCKSTEAD_BOOTSTRAP: "true"
  LOCKSTEAD_JOIN: node1:7401,node2:7401,node3:7401

services:
  node1:
    <<: *node
    command: [serve, --advertise, "node1:7401", --advertise-peer, "node1:7501"]
    environment: *options
    ports: ["127.0.0.1:7401:7401"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    command: [serve, --advertise, "node2:7401", --advertise-peer, "node2:7501"]
    environment: *options
    ports: ["127.0.0.1:7402:7401"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    command: [serve, --advertise, "node3:7401", --advertise-peer, "node3:7501"]
    environment: *options
    ports: ["127.0.0.1:7403:7401"]
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
