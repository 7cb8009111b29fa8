# Three members on one machine, for development: no TLS, and ports on loopback only.
#   docker compose -f deploy/compose.yaml up --build --wait
name: skein

x-member: &member
  build:
    context: ..
    dockerfile: deploy/Containerfile
  restart: on-failure
  read_only: true
  cap_drop: [ALL]
  healthcheck:
    test: [CMD, skeinctl, endpoint, health]
    interval: 10s

x-cluster: &cluster
  ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_AUTO_COMPACTION_RETENTION: 1h

services:
  a:
    <<: *member
    command: [skein, --name=a]
    environment:
      <<: *cluster
      ETCD_ADVERTISE_CLIENT_URLS: http://a:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://a:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["a:/var/lib/skein"]
  b:
    <<: *member
    command: [skein, --name=b]
    environment:
      <<: *cluster
      ETCD_ADVERTISE_CLIENT_URLS: http://b:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://b:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["b:/var/lib/skein"]
  c:
    <<: *member
    command: [skein, --name=c]
    environment:
      <<: *cluster
      ETCD_ADVERTISE_CLIENT_URLS: http://c:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://c:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["c:/var/lib/skein"]

volumes:
  a:
  b:
  c:
