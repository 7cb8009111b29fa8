import { MAX_CLUSTER_VERSIONS } from "../../../replica/config.ts";
import { section } from "./flag-spec.ts";

const LOCAL_PEER = "http://localhost:2380";
const LOCAL_CLIENT = "http://localhost:2379";
const IGNORED = { status: "ignored" } as const;

/** Flags about this member and its storage. */
export const MEMBER_FLAGS = section("Member", [
  ["name", "string", "default", "Name of this member, unique in its cluster."],
  ["data-dir", "string", "", "Data directory; <name>.etcd when empty."],
  ["wal-dir", "string", "", "Directory of the WAL; <data-dir>/member/wal when empty."],
  ["snapshot-count", "uint64", "10000", "Applied entries between raft snapshots."],
  [
    "snapshot-catchup-entries",
    "uint64",
    "5000",
    "Raft entries kept for slow followers after a snapshot.",
  ],
  ["heartbeat-interval", "uint", "100", "One raft tick, in milliseconds."],
  [
    "election-timeout",
    "uint",
    "1000",
    "Time without a heartbeat before an election, in ms; at least 5 ticks, at most 50000.",
  ],
  [
    "initial-election-tick-advance",
    "bool",
    "true",
    "Skips most of the first election timeout at start.",
  ],
  ["listen-peer-urls", "urls", LOCAL_PEER, "Where to listen for other members."],
  [
    "listen-client-urls",
    "urls",
    LOCAL_CLIENT,
    "Where to listen for clients: gRPC, and HTTP unless --listen-client-http-urls is set.",
  ],
  ["listen-client-http-urls", "urls", "", "Where to listen for HTTP clients only."],
  [
    "max-snapshots",
    "uint",
    "5",
    "Snapshot files kept, 0 for all.",
    { deprecation: "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8." },
  ],
  ["max-wals", "uint", "5", "WAL files kept, 0 for all."],
  [
    "rate-limit-per-address",
    "uint",
    "0",
    "Requests per second from one IP address; 0 is unlimited.",
  ],
  ["rate-limit-per-user", "uint", "0", "Requests per second of one user; 0 is unlimited."],
  ["trusted-proxies", "sortedList", "", "IP addresses of proxies trusted to identify clients."],
  [
    "max-txn-repeated-keys",
    "uint",
    "2000000",
    "Keys that a transaction with writes may read repeatedly; 0 is unlimited.",
  ],
  [
    "io-threads",
    "string",
    "0",
    "Threads for sockets and TLS: 0 to 16, or auto to follow the cores and the memory.",
  ],
  [
    "memory-limit",
    "size",
    "0",
    "Memory to size caches and queues for, such as 512MiB; 0 is the cgroup or machine limit.",
  ],
  [
    "memory-mlock",
    "bool",
    "false",
    "etcd locks its mapped database in RAM; Skein maps no file. Disable swap instead.",
    IGNORED,
  ],
  [
    "quota-backend-bytes",
    "int64",
    "0",
    "Size of the store at which writes are refused; 0 is 2 GiB, negative is no quota.",
  ],
  [
    "quota-prefix-percent",
    "uint",
    "0",
    "Part of the quota that one prefix or Kubernetes resource may fill, such as 80; 0 is off.",
  ],
  [
    "backend-bbolt-freelist-type",
    "string",
    "",
    "Selects a data structure inside bbolt; Skein tracks free pages in its own way.",
    IGNORED,
  ],
  [
    "backend-batch-interval",
    "duration",
    "0s",
    "Maximum delay of a commit; 0 is 1s, or less if writes pause.",
  ],
  ["backend-batch-limit", "int", "0", "Maximum operations per commit; 0 is 10000."],
  ["max-txn-ops", "uint", "128", "Operations in one branch of a transaction."],
  ["max-request-bytes", "uint", "1572864", "Largest request that is accepted."],
  [
    "max-concurrent-streams",
    "uint32",
    "4294967295",
    "Concurrent calls per connection; 0 is unlimited.",
  ],
  [
    "grpc-keepalive-min-time",
    "duration",
    "5s",
    "A client that pings more often is disconnected, except on a TLS port that also serves HTTP.",
  ],
  [
    "grpc-keepalive-interval",
    "duration",
    "2h",
    "Idle time before the server pings, except on a TLS port that also serves HTTP; 0 disables.",
  ],
  [
    "grpc-keepalive-timeout",
    "duration",
    "20s",
    "How long to wait for the answer to a ping before the connection is closed.",
  ],
  [
    "socket-reuse-port",
    "bool",
    "false",
    "Listens with SO_REUSEPORT.",
    { file: "socket-options.reuse-port" },
  ],
  [
    "socket-reuse-address",
    "bool",
    "false",
    "Node always listens with SO_REUSEADDR.",
    { status: "ignored", file: "socket-options.reuse-address" },
  ],
  ["enable-v2", "bool", "false", "Serves the v2 API under /v2, stored in v3 keys."],
  ["enable-grpc-gateway", "bool", "true", "Serves the JSON gateway under /v3."],
  [
    "raft-read-timeout",
    "duration",
    "5s",
    "Read timeout of peer connections, at least 5s.",
    { file: "-" },
  ],
  [
    "raft-write-timeout",
    "duration",
    "5s",
    "Timeout of a message that is posted to a peer, at least 5s.",
    { file: "-" },
  ],
  ["feature-gates", "gates", "", "Comma-separated NAME=true|false pairs."],
  ["config-file", "string", "", "YAML file; flags and variables but --rejoin are then ignored."],
  ["version", "bool", "false", "Prints versions and stops.", { file: "-" }],
]);

/** Flags about the cluster, and about how a new member finds it. */
export const CLUSTERING_FLAGS = section("Clustering", [
  [
    "initial-advertise-peer-urls",
    "urls",
    LOCAL_PEER,
    "Peer URLs advertised to the cluster; they determine the member id.",
  ],
  [
    "initial-cluster",
    "string",
    `default=${LOCAL_PEER}`,
    "Members to start with: NAME=URL, comma separated.",
  ],
  [
    "initial-cluster-state",
    "enum",
    "new",
    "new, or existing to join a running cluster.",
    { choices: ["new", "existing"] },
  ],
  ["initial-cluster-token", "string", "etcd-cluster", "Makes cluster and member ids unique."],
  ["shards", "uint", "0", "Experimental: spreads a new cluster's keys over this many shards."],
  ["shard-replicas", "uint", "3", "Members that hold each shard."],
  ["shard-zone", "string", "", "This member's zone. A shard's replicas are spread over the zones."],
  [
    "shard-replace-after",
    "duration",
    "5m0s",
    "The shards of a member that is down for this long are rebuilt on others.",
  ],
  [
    "advertise-client-urls",
    "urls",
    LOCAL_CLIENT,
    "Client URLs advertised to clients; the listen URLs when only those are set.",
  ],
  [
    "discovery-token",
    "string",
    "",
    "Token of the discovery service.",
    { file: "discovery-config.token" },
  ],
  [
    "discovery-endpoints",
    "sortedList",
    "",
    "Endpoints of the discovery service.",
    { file: "discovery-config.client.endpoints" },
  ],
  ...discoveryRows(),
  [
    "discovery-fallback",
    "enum",
    "exit",
    "A member always exits when discovery fails.",
    { choices: ["exit", "proxy"], status: "ignored", file: "-" },
  ],
  [
    "discovery-srv",
    "string",
    "",
    "DNS domain whose SRV records name the members to start with, instead of --initial-cluster.",
  ],
  ["discovery-srv-name", "string", "", "Suffix of the service name in those records."],
  [
    "strict-reconfig-check",
    "bool",
    "true",
    "Refuses membership changes that would lose the quorum.",
  ],
  [
    "max-cluster-version",
    "enum",
    "",
    "Not in etcd. Lets the cluster's version rise to 3.5, 3.6 or 3.7; empty: it stays.",
    { choices: MAX_CLUSTER_VERSIONS },
  ],
  ["pre-vote", "bool", "true", "Runs Raft's pre-vote phase before an election."],
  [
    "leader-priority",
    "int",
    "0",
    "Not in etcd. A leader hands over to a healthy voter with a higher number. May be negative.",
  ],
  ["auto-compaction-mode", "string", "periodic", "periodic or revision."],
  [
    "auto-compaction-retention",
    "string",
    "0",
    "How much history to keep: hours or a duration, or revisions; 0 keeps all.",
  ],
  [
    "v2-deprecation",
    "enum",
    "write-only",
    "etcd 3.7 also ignores it, and always uses write-only.",
    {
      choices: ["write-only", "write-only-skip-check", "write-only-drop-data", "gone"],
      status: "ignored",
      deprecation:
        "--v2-deprecation is deprecated and scheduled for removal in v3.8. " +
        "The default value is enforced, ignoring user input.",
    },
  ],
]);

/** The other settings of the discovery client. */
function discoveryRows(): Parameters<typeof section>[1] {
  const row = (name: string, kind: "duration" | "bool" | "string", text: string, file: string) =>
    [
      `discovery-${name}`,
      kind,
      text,
      `Like skeinctl's --${name === "request-timeout" ? "command-timeout" : name}.`,
      { file: `discovery-config.client.${file}` },
    ] as const;
  return [
    row("dial-timeout", "duration", "2s", "dial-timeout"),
    row("request-timeout", "duration", "5s", "request-timeout"),
    row("keepalive-time", "duration", "2s", "keepalive-time"),
    row("keepalive-timeout", "duration", "6s", "keepalive-timeout"),
    row("insecure-transport", "bool", "true", "secure.insecure-transport"),
    row("insecure-skip-tls-verify", "bool", "false", "secure.insecure-skip-tls-verify"),
    row("cert", "string", "", "secure.cert"),
    row("key", "string", "", "secure.key"),
    row("cacert", "string", "", "secure.cacert"),
    row("user", "string", "", "auth.username"),
    row("password", "string", "", "auth.password"),
  ];
}
