# Three members on one machine, for development: no TLS, and ports on loopback only.
#   docker compose -f deploy/compose.yaml up --build --wait
# The console is at http://127.0.0.1:2379/console/. See docs/guides/hosts.md for a restore.
name: skein

x-container: &container # The service a builds this image for all services.
  image: skein:compose
  pull_policy: never
  user: "1000:1000"
  restart: on-failure
  read_only: true
  cap_drop: [ALL]

# Unlike `skeinctl endpoint health`, /health needs no login.
x-probe: &probe >-
  fetch('http://127.0.0.1:' + process.argv[1] + '/health').then(({ ok }) => process.exit(ok ? 0 : 1))
x-health: &health { interval: 10s, start_period: 1m }

x-member: &member
  <<: *container
  healthcheck:
    <<: *health
    test: [CMD, node, -e, *probe, "2379"]

x-cluster: &cluster
  ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_AUTO_COMPACTION_RETENTION: 1h

services:
  a:
    <<: *member
    build:
      context: ..
      dockerfile: deploy/Containerfile
    command: [skein, --name=a, --data-dir=/var/lib/skein/data, --enable-console]
    environment:
      <<: *cluster
      ETCD_ADVERTISE_CLIENT_URLS: http://a:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://a:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data-a:/var/lib/skein"]
  b:
    <<: *member
    command: [skein, --name=b, --data-dir=/var/lib/skein/data, --enable-console]
    environment:
      <<: *cluster
      ETCD_ADVERTISE_CLIENT_URLS: http://b:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://b:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["data-b:/var/lib/skein"]
  c:
    <<: *member
    command: [skein, --name=c, --data-dir=/var/lib/skein/data, --enable-console]
    environment:
      <<: *cluster
      ETCD_ADVERTISE_CLIENT_URLS: http://c:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://c:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["data-c:/var/lib/skein"]
  backup:
    <<: *container
    command: [skein, backup, --to=/var/lib/skein-backup, --metrics-addr=127.0.0.1:2382]
    healthcheck:
      <<: *health
      test: [CMD, node, -e, *probe, "2382"]
    environment:
      ETCDCTL_ENDPOINTS: a:2379,b:2379,c:2379
    # Retention replays backups in /tmp, to compare them across a gap.
    volumes: ["backups:/var/lib/skein-backup", "backup-tmp:/tmp"]
  restore:
    <<: *container
    profiles: [restore]
    restart: "no"
    environment: *cluster
    working_dir: /volumes
    entrypoint:
      - sh
      - -ec
      - |
        for name in a b c; do
          node -e "net.connect(2380, '$$name', process.exit)" 2>/dev/null || continue
          echo "Member $$name is running. Stop all first: docker compose stop" >&2
          exit 1
        done
        now=$$(date +%s) time=$$(date -u +%FT%TZ)
        trap 'rm -rf a/restoring b/restoring c/restoring' EXIT
        for name in a b c; do
          rm -rf $$name/restoring
          skeinutl backup restore --from=backups --name=$$name --data-dir=$$name/restoring \
            --initial-cluster=$$ETCD_INITIAL_CLUSTER \
            --initial-advertise-peer-urls=http://$$name:2380 --bump-time=$$time "$$@"
        done
        # The old data is set aside only after all three restores have succeeded.
        for name in a b c; do
          mv -T --backup --suffix=.before-$$now $$name/restoring $$name/data
        done
      - restore
    volumes:
      - data-a:/volumes/a
      - data-b:/volumes/b
      - data-c:/volumes/c
      - backups:/volumes/backups:ro

# Compose takes a name of one letter for a Windows drive.
volumes:
  backup-tmp:
  backups:
  data-a:
  data-b:
  data-c:
