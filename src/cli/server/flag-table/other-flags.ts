import { section } from "./flag-spec.ts";

const IGNORED = { status: "ignored" } as const;

function tls(block: "client" | "peer", key: string): { file: string } {
  return { file: `${block}-transport-security.${key}` };
}

/** Settings that etcd reads from its configuration file but has no flag for. */
export const FILE_ONLY_SETTINGS = section("Security", [
  ["client-cert-allowed-cn", "list", "", "", tls("client", "allowed-cn")],
  [
    "skip-client-san-verification",
    "bool",
    "false",
    "",
    tls("client", "skip-client-san-verification"),
  ],
  ["member-folder", "bool", "false", ""],
  ["expected-host", "string", "", ""],
]);

/** TLS, and the origins and hosts that HTTP accepts. */
export const SECURITY_FLAGS = section("Security", [
  ["encryption-key-file", "string", "", "Encrypts data and log with the base64 key in this file."],
  ["encryption-key-command", "string", "", "Shell command that prints the encryption key instead."],
  ["allow-unencrypted", "bool", "false", "Lets a new member without a key copy an encrypted one."],
  ["cert-file", "string", "", "Certificate of the client listener.", tls("client", "cert-file")],
  ["key-file", "string", "", "Key of the client listener.", tls("client", "key-file")],
  [
    "client-cert-file",
    "string",
    "",
    "Checked but unused: the JSON gateway needs no connection.",
    tls("client", "client-cert-file"),
  ],
  ["client-key-file", "string", "", "Its key.", tls("client", "client-key-file")],
  [
    "client-cert-auth",
    "bool",
    "false",
    "Requires client certificates; the common name identifies the user.",
    tls("client", "client-cert-auth"),
  ],
  [
    "client-crl-file",
    "string",
    "",
    "Revoked client certificates.",
    { file: "ClientTLSInfo.CRLFile" },
  ],
  [
    "client-cert-allowed-hostname",
    "list",
    "",
    "Names that client certificates may carry.",
    tls("client", "allowed-hostname"),
  ],
  [
    "trusted-ca-file",
    "string",
    "",
    "Authority of client certificates; setting it makes them mandatory.",
    tls("client", "trusted-ca-file"),
  ],
  ["auto-tls", "bool", "false", "Generates a self-signed certificate.", tls("client", "auto-tls")],
  ["peer-cert-file", "string", "", "Certificate of the peer listener.", tls("peer", "cert-file")],
  ["peer-key-file", "string", "", "Key of the peer listener.", tls("peer", "key-file")],
  [
    "peer-client-cert-file",
    "string",
    "",
    "Certificate for connections to peers.",
    tls("peer", "client-cert-file"),
  ],
  ["peer-client-key-file", "string", "", "Its key.", tls("peer", "client-key-file")],
  [
    "peer-client-cert-auth",
    "bool",
    "false",
    "Requires peer certificates.",
    tls("peer", "client-cert-auth"),
  ],
  [
    "peer-trusted-ca-file",
    "string",
    "",
    "Authority of peer certificates; setting it makes them mandatory.",
    tls("peer", "trusted-ca-file"),
  ],
  [
    "peer-cert-allowed-cn",
    "list",
    "",
    "Common names that peer certificates may carry.",
    tls("peer", "allowed-cn"),
  ],
  [
    "peer-cert-allowed-hostname",
    "list",
    "",
    "Names that peer certificates may carry.",
    tls("peer", "allowed-hostname"),
  ],
  [
    "peer-auto-tls",
    "bool",
    "false",
    "Generates a self-signed peer certificate.",
    tls("peer", "auto-tls"),
  ],
  ["peer-crl-file", "string", "", "Revoked peer certificates.", { file: "PeerTLSInfo.CRLFile" }],
  [
    "peer-skip-client-san-verification",
    "bool",
    "false",
    "Does not check addresses in peer certificates.",
    tls("peer", "skip-client-san-verification"),
  ],
  ["self-signed-cert-validity", "uint", "1", "Years that self-signed certificates are valid."],
  ["cipher-suites", "list", "", "TLS 1.2 cipher suites that are allowed."],
  ["tls-min-version", "string", "TLS1.2", "TLS1.2 or TLS1.3."],
  ["tls-max-version", "string", "", "TLS1.2, TLS1.3, or empty for the newest."],
  ["cors", "sortedList", "*", "Origins that browsers may call from."],
  ["host-whitelist", "sortedList", "*", "Host headers that plain HTTP accepts."],
]);

/** Users and their tokens. */
export const AUTH_FLAGS = section("Auth", [
  ["auth-token", "string", "simple", "simple, or jwt with options."],
  ["bcrypt-cost", "uint", "10", "Cost of password hashes, 4 to 31."],
  ["auth-token-ttl", "uint", "300", "Seconds that an unused simple token lives."],
]);

/** What the member reports about itself. */
export const MONITORING_FLAGS = section("Monitoring", [
  [
    "enable-console",
    "bool",
    "false",
    "Serves the web console to all clients, or with =false to none. If unset, to loopback only.",
  ],
  ["enable-pprof", "bool", "false", "Serves profiles under /debug/pprof."],
  ["metrics", "string", "basic", "basic, or extensive for latencies of each method."],
  ["listen-metrics-urls", "urls", "", "More listeners for metrics and health."],
  ["warning-apply-duration", "duration", "100ms", "An apply that takes longer is logged."],
  ["warning-unary-request-duration", "duration", "300ms", "A request that takes longer is logged."],
]);

/** Where the log of the program goes. */
export const LOGGING_FLAGS = section("Logging", [
  ["logger", "string", "zap", "The log always has the format of etcd's logger zap.", IGNORED],
  [
    "log-outputs",
    "sortedList",
    "default",
    "default, stderr, stdout or paths of files, comma separated.",
  ],
  ["log-level", "string", "info", "debug, info, warn, error, panic or fatal."],
  ["log-format", "string", "json", "json or console."],
  ["enable-log-rotation", "bool", "false", "Rotates the file in --log-outputs."],
  [
    "log-rotation-config-json",
    "string",
    '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
    "Size in MiB at which to rotate; days and number of rotated files to keep (0 keeps all).",
  ],
  ["audit-log", "string", "", "File that gets one JSON line for each client request."],
  ["audit-log-max-size", "size", "100MiB", "Size at which the audit log is rotated; 0 is never."],
  ["audit-log-max-backups", "uint", "10", "Rotated audit files to keep; 0 keeps all."],
  ["audit-log-max-age", "duration", "0s", "Deletes older rotated audit files; 0 is no limit."],
  ["audit-log-compress", "bool", "false", "Compresses rotated audit files with gzip."],
]);

/** Several clusters with the same data. */
export const FEDERATION_FLAGS = section("Federation", [
  ["standby-of", "list", "", "Makes a new cluster a standby of the one at these client URLs."],
  ["federation-name", "string", "", "This cluster's name in a federation; default: its id."],
  [
    "federation-advertise-urls",
    "list",
    "",
    "Where other clusters reach this one; default: its members' client URLs.",
  ],
  ["federation-user", "string", "", "A user with the root role, for calls to other clusters."],
  ["federation-password-file", "string", "", "File with that user's password."],
  ["federation-cert-file", "string", "", "Client certificate for calls to other clusters."],
  ["federation-key-file", "string", "", "Key of that certificate."],
  ["federation-trusted-ca-file", "string", "", "CA of the other clusters' certificates."],
  [
    "witness-user",
    "string",
    "",
    "A witness's user who may write /skein/federation/. Needs --federation-user.",
  ],
  ["witness-password-file", "string", "", "File with that user's password."],
  ["witness-cert-file", "string", "", "Client certificate for calls to the witness."],
  ["witness-key-file", "string", "", "Key of that certificate."],
  ["witness-trusted-ca-file", "string", "", "CA of the witness's certificate."],
]);

/** Traces sent to a collector. */
export const TRACING_FLAGS = section("Tracing", [
  ["enable-distributed-tracing", "bool", "false", "Sends traces to a collector."],
  ["distributed-tracing-address", "string", "localhost:4317", "The collector."],
  ["distributed-tracing-service-name", "string", "etcd", "Name in the traces."],
  ["distributed-tracing-instance-id", "string", "", "Instance in the traces."],
  ["distributed-tracing-sampling-rate", "int", "0", "Samples per million requests."],
]);

/** Checks, compaction and other background work. */
export const FEATURE_FLAGS = section("Features", [
  ["corrupt-check-time", "duration", "0s", "Interval of the corruption check; 0 disables."],
  [
    "compact-hash-check-time",
    "duration",
    "1m0s",
    "Interval at which the leader compares the members' compaction hashes.",
  ],
  [
    "self-repair",
    "bool",
    "true",
    "Repairs this member from its peers. If set explicitly, even with etcd's checks or members.",
  ],
  ["self-repair-interval", "duration", "5m0s", "Time between hash comparisons and file checks."],
  ["rejoin", "bool", "false", "If its data is lost, joins its running cluster with a new id."],
  ["compaction-batch-limit", "int", "0", "Revisions per compaction batch; 0 is 1000."],
  ["compaction-sleep-interval", "duration", "0s", "Pause between batches; 0 is 10ms."],
  ["watch-progress-notify-interval", "duration", "0s", "Notification interval; 0 is 10m."],
  [
    "downgrade-check-time",
    "duration",
    "5s",
    "A downgrade ends when all members run the older etcd, so Skein never checks for that.",
    IGNORED,
  ],
  [
    "bootstrap-defrag-threshold-megabytes",
    "uint",
    "0",
    "Defragments at startup if that frees at least this many MB; 0 disables.",
  ],
  ["max-learners", "int", "1", "Learners that the cluster accepts."],
  ["learner-reads", "bool", "false", "As a learner, serves linearizable reads and watches."],
  [
    "learner-auto-promote",
    "bool",
    "false",
    "As a learner, becomes a voter when it has caught up, unless it was demoted.",
  ],
]);

/** Flags that can lose data. */
export const UNSAFE_FLAGS = section("Unsafe", [
  ["force-new-cluster", "bool", "false", "Starts as a cluster of one from its data."],
  [
    "force-new-cluster-no-bump",
    "bool",
    "false",
    "With --force-new-cluster, keeps the revision as etcd does; watchers can miss writes.",
  ],
  ["unsafe-no-fsync", "bool", "false", "Disables fsync; a power loss can lose writes."],
]);

/** Flags of etcd 2 and older that etcd still accepts, with any value and without an effect. */
export const OBSOLETE_FLAGS: readonly string[] = [
  "cluster-active-size",
  "cluster-remove-delay",
  "cluster-sync-interval",
  "config",
  "force",
  "max-result-buffer",
  "max-retry-attempts",
  "peer-heartbeat-interval",
  "peer-election-timeout",
  "retry-interval",
  "snapshot",
  "v",
  "vv",
  "test.coverprofile",
  "test.outputdir",
];
