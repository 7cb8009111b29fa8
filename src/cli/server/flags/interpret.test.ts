import assert from "node:assert/strict";
import { test } from "node:test";
import { lastingPath, absolutePath } from "../../../platform/node/system.ts";
import type { MemberConfig } from "../../../replica/config.ts";
import { memberConfig } from "../../../replica/config.ts";
import { envName, FLAGS } from "../flag-table/flag-table.ts";
import type { Surroundings } from "./interpret.ts";
import { interpret } from "./interpret.ts";

interface Around {
  readonly env?: Surroundings["env"];
  readonly file?: string;
  readonly hasMember?: boolean;
}

function read(argv: readonly string[], { env = {}, file = "", hasMember = false }: Around = {}) {
  return interpret(argv, { env, readFile: () => file, hasMember: () => hasMember });
}

function configOf(argv: readonly string[], around: Around = {}): MemberConfig {
  const outcome = read(argv, around);
  assert.ok(outcome.kind === "run", JSON.stringify(outcome));
  return outcome.config;
}

function reasonOf(argv: readonly string[], around: Around = {}): string {
  const outcome = read(argv, around);
  assert.ok("message" in outcome, JSON.stringify(outcome));
  return outcome.message;
}

function warnings(argv: readonly string[]): readonly string[] {
  const outcome = read(argv);
  assert.ok(outcome.kind === "run", JSON.stringify(outcome));
  return outcome.notes
    .filter((note) => note.level === "warn")
    .map((note) => `${note.message} ${JSON.stringify(note.fields)}`);
}

test("without flags the configuration is that of memberConfig in default.etcd", () => {
  const dataDir = lastingPath("default.etcd");
  assert.deepEqual(configOf([]), memberConfig({ dataDir }));
  assert.deepEqual(warnings([]), []);
});

const FORMS: readonly (readonly [string, readonly string[], Partial<MemberConfig>])[] = [
  ["one dash", ["-max-txn-ops=7"], { maxTxnOps: 7 }],
  ["two dashes and a space", ["--max-txn-ops", "7"], { maxTxnOps: 7 }],
  ["hexadecimal", ["--max-txn-ops=0x10"], { maxTxnOps: 16 }],
  ["octal and grouped", ["--max-txn-ops=0o1_0"], { maxTxnOps: 8 }],
  ["the last wins", ["--max-txn-ops=1", "--max-txn-ops=2"], { maxTxnOps: 2 }],
  ["a bare switch", ["--unsafe-no-fsync"], { unsafeNoFsync: true }],
  ["a switch with a value", ["--pre-vote=F"], { preVote: false }],
  ["flags end at two dashes", ["--max-txn-ops=2", "--"], { maxTxnOps: 2 }],
  ["old flags are passed over", ["--snapshot", "--max-txn-ops=2"], { maxTxnOps: 2 }],
  ["a duration", ["--grpc-keepalive-interval=1m30s"], { grpcKeepaliveIntervalMs: 90_000 }],
  ["0 quota is 2 GiB", ["--quota-backend-bytes=0"], { quotaBackendBytes: 2147483648 }],
  ["negative quota is none", ["--quota-backend-bytes=-1"], { quotaBackendBytes: -1 }],
  ["0 snapshots is 10000", ["--snapshot-count=0"], { snapshotCount: 10_000 }],
  [
    "hours",
    ["--auto-compaction-retention=2"],
    { autoCompaction: { mode: "periodic", retentionMs: 7_200_000 } },
  ],
  [
    "a period",
    ["--auto-compaction-retention=10m"],
    { autoCompaction: { mode: "periodic", retentionMs: 600_000 } },
  ],
  [
    "revisions",
    ["--auto-compaction-mode=revision", "--auto-compaction-retention=1000"],
    { autoCompaction: { mode: "revision", retentionRevisions: 1000 } },
  ],
  [
    "a duration means its nanoseconds as revisions",
    ["--auto-compaction-mode=revision", "--auto-compaction-retention=2us"],
    { autoCompaction: { mode: "revision", retentionRevisions: 2000 } },
  ],
  [
    "a plus sign",
    ["--auto-compaction-retention=+1"],
    { autoCompaction: { mode: "periodic", retentionMs: 3_600_000 } },
  ],
  ["no retention", ["--auto-compaction-retention="], { autoCompaction: { mode: "off" } }],
  ["no time", ["--auto-compaction-retention=0s"], { autoCompaction: { mode: "off" } }],
  ["the shortest election", ["--election-timeout=500"], { electionTimeoutMs: 500 }],
  ["the longest election", ["--election-timeout=50000"], { electionTimeoutMs: 50_000 }],
  ["a wal directory", ["--wal-dir=/w"], { walDir: absolutePath("/w") }],
  ["the data directory of a name", ["--name=a"], { dataDir: lastingPath("a.etcd") }],
  [
    "the cluster of a name",
    ["--name=a"],
    { initialCluster: [{ name: "a", peerUrls: ["http://localhost:2380"] }] },
  ],
];

for (const [what, argv, expected] of FORMS) {
  test(`${what}: ${argv.join(" ")}`, () => {
    const config = configOf(argv);
    for (const [key, value] of Object.entries(expected)) {
      assert.deepEqual(config[key as keyof MemberConfig], value, key);
    }
  });
}

test("URLs are sorted, trimmed, without duplicates", () => {
  const list = " http://127.0.0.1:2,http://127.0.0.1:1,http://127.0.0.1:2";
  const config = configOf([`--listen-client-urls=${list}`]);
  const texts = config.listenClientUrls.map((url) => url.text);
  assert.deepEqual(texts, ["http://127.0.0.1:1", "http://127.0.0.1:2"]);
});

test("IPv6 and unix sockets are addresses", () => {
  const config = configOf(["--listen-client-urls=http://[::1]:2379,unix:///run/skein.sock"]);
  assert.deepEqual(
    config.listenClientUrls.map((url) => url.address),
    [
      { kind: "tcp", host: "::1", port: 2379 },
      { kind: "unix", path: "/run/skein.sock" },
    ],
  );
});

test("listen URLs alone are advertised, unless they stand for every interface", () => {
  const config = configOf(["--listen-client-urls=http://127.0.0.1:3379"]);
  assert.deepEqual(config.advertiseClientUrls, config.listenClientUrls);
  for (const host of ["0.0.0.0", "[::]"]) {
    const reason = reasonOf([`--listen-client-urls=http://${host}:3379`]);
    assert.match(reason, /^--advertise-client-urls is required/);
  }
});

test("gates: stages and names, names win", () => {
  const gates = configOf([
    "--feature-gates=AllAlpha=true,LeaseCheckpoint=false,AllBeta=0,LeaseCheckpointPersist=f",
  ]);
  assert.equal(gates.featureGates.CompactHashCheck, true);
  assert.equal(gates.featureGates.LeaseCheckpoint, false);
  assert.equal(gates.featureGates.FastLeaseKeepAlive, false);
});

test("gates: NonBlockingDefrag is accepted with either value", () => {
  for (const value of [true, false]) {
    const { featureGates } = configOf([`--feature-gates=NonBlockingDefrag=${value}`]);
    assert.equal(featureGates.NonBlockingDefrag, value);
  }
});

test("environment: used, empty is unset, unknown is warned about, version is refused", () => {
  const env = {
    ETCD_MAX_TXN_OPS: "5",
    ETCD_NAME: "",
    ETCD_FOO: "1",
    ETCD_VERSION: "v3",
    HOME: "/",
  };
  const outcome = read([], { env });
  assert.ok(outcome.kind === "run");
  assert.equal(outcome.config.maxTxnOps, 5);
  assert.equal(outcome.config.name, "default");
  assert.deepEqual(
    outcome.notes.map((note) => [note.level, note.message, Object.values(note.fields).join(" ")]),
    [
      ["info", "recognized and used environment variable", "ETCD_MAX_TXN_OPS 5"],
      ["warn", "unrecognized environment variable", "ETCD_NAME="],
      ["warn", "unrecognized environment variable", "ETCD_FOO=1"],
      ["warn", "cannot set special environment variable", "ETCD_VERSION v3"],
    ],
  );
});

test("a file is the only source; keys in any case, nanoseconds, lists as lists", () => {
  const file = `
Name: m1
data-dir: /d
listen-client-urls: http://127.0.0.1:1, http://127.0.0.1:2
advertise-client-urls: http://127.0.0.1:1
grpc-keepalive-interval: 1000000000
heartbeat-interval: 50
log-outputs: [stdout, stderr]
pre-vote: no
unknown: 7
`;
  const outcome = read(["--config-file=f", "--max-txn-ops=3"], { file, env: { ETCD_NAME: "x" } });
  assert.ok(outcome.kind === "run");
  const { config, log } = outcome;
  assert.equal(config.name, "m1");
  assert.equal(config.maxTxnOps, 128);
  assert.equal(config.grpcKeepaliveIntervalMs, 1000);
  assert.equal(config.heartbeatIntervalMs, 50);
  assert.equal(config.preVote, false);
  assert.equal(config.listenClientUrls.length, 2);
  assert.deepEqual(log.outputs, ["stderr", "stdout"]);
});

test("the file keeps the default of what is advertised", () => {
  const config = configOf([], {
    env: { ETCD_CONFIG_FILE: "f" },
    file: "listen-client-urls: http://127.0.0.1:3379",
  });
  assert.deepEqual(
    config.advertiseClientUrls.map((url) => url.text),
    ["http://localhost:2379"],
  );
});

test("an initial cluster is not looked at when there is data", () => {
  assert.match(
    reasonOf(["--name=b", "--initial-cluster=a=http://localhost:2380"]),
    /couldn't find/,
  );
  configOf(["--name=b", "--initial-cluster=a=http://localhost:2380"], { hasMember: true });
});

test("a cluster may have several members", () => {
  const flag = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381";
  assert.deepEqual(
    configOf([flag])
      .initialCluster.map(({ name }) => name)
      .toSorted(),
    ["b", "default"],
  );
});

const REFUSED = [
  ["--cipher-suites=toString", 'unexpected TLS cipher suite "toString"'],

  ["--listen-client-http-urls=http://localhost:2379", "on the same url http://localhost:2379"],
] as const;

test("checks that need DNS are left to the member", () => {
  assert.deepEqual(configOf(["--discovery-srv=a", "--name=x"]).initialCluster, []);
  configOf(["--initial-cluster=default=http://a.example:1"]);
  const local = "--initial-cluster=default=http://127.0.0.1:2380";
  assert.match(reasonOf([local]), /missing from --initial-advertise-peer-urls/u);
});

for (const [flag, words] of REFUSED) {
  test(`refused: ${flag}`, () => assert.ok(reasonOf([flag]).includes(words)));
}

test("what protects and is at its default is not refused", () => {
  configOf(["--auto-tls=false", "--tls-min-version=TLS1.2", "--cors=*", "--auth-token=simple"]);
});

test("versions and ciphers of TLS do no harm where there is none", () => {
  // Lines of the sample file that comes with etcd.
  const lines = [
    "tls-min-version: 'TLS1.2'",
    "tls-max-version: 'TLS1.3'",
    "cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]",
  ];
  configOf(["--config-file=f"], { file: lines.join("\n") });
});

test("every TLS key of the configuration file reaches its own role only", () => {
  const keys = [
    "cert-file: a, key-file: b, client-cert-file: c, client-key-file: d, trusted-ca-file: e",
    "client-cert-auth: true, auto-tls: true, skip-client-san-verification: true",
    "allowed-cn: [f], allowed-hostname: [g]",
  ].join(", ");
  const expected = {
    certFile: "a",
    keyFile: "b",
    clientCertFile: "c",
    clientKeyFile: "d",
    trustedCaFile: "e",
    clientCertAuth: true,
    autoTls: true,
    skipClientSanVerification: true,
    allowedCommonNames: ["f"],
    allowedHostnames: ["g"],
  };
  const client = configOf(["--config-file=f"], {
    file: `listen-client-urls: https://localhost:1\nclient-transport-security: {${keys}}`,
  });
  assert.deepEqual(client.clientTls, expected);
  assert.deepEqual(client.peerTls, {});
  const peer = configOf(["--config-file=f"], { file: `peer-transport-security: {${keys}}` });
  assert.deepEqual(peer.clientTls, {});
  assert.deepEqual(peer.peerTls, expected);
  const secure = ["--listen-client-urls=https://localhost:1", "--trusted-ca-file=c"];
  const lists = configOf([...secure, "--client-crl-file=a", "--peer-crl-file=b"]);
  assert.deepEqual(lists.clientTls, { crlFile: "a", trustedCaFile: "c" });
  assert.deepEqual(lists.peerTls, { crlFile: "b" });
});

test("a flag without effect is warned about by name, at its default it is not", () => {
  assert.match(warnings(["--memory-mlock"]).join(), /no effect.*--memory-mlock.*maps no file/);
  assert.match(warnings(["--feature-gates=AllAlpha=true"]).join(), /no effect.*OnDefrag/);
  assert.deepEqual(warnings(["--memory-mlock=false"]), []);
  assert.match(warnings(["--max-snapshots=5"]).join(), /deprecated/);
});

test("unusual values that etcd accepts get etcd's meaning", () => {
  const flags = configOf([
    "--warning-apply-duration=1µs",
    "--warning-unary-request-duration=0s",
    "--max-concurrent-streams=0",
    "--snapshot-count=18446744073709551615",
    "--log-level=INFO",
  ]);
  assert.equal(flags.warningApplyDurationMs, 0.001);
  assert.equal(flags.warningUnaryRequestDurationMs, 300);
  assert.equal(flags.maxConcurrentStreams, 2 ** 32 - 1);
  assert.equal(flags.snapshotCount, 2 ** 64);
  const file = 'name: a\nname: b\nlog-level: ""\nlog-outputs: []\nauto-compaction-retention: 1';
  const config = configOf(["--config-file=f"], { file });
  assert.equal(config.name, "b");
  assert.deepEqual(config.autoCompaction, { mode: "periodic", retentionMs: 3_600_000 });
});

test("a supported flag causes no warning", () => {
  const flags = ["--unsafe-no-fsync", "--pre-vote=false", "--snapshot-catchup-entries=10"];
  assert.deepEqual(warnings([...flags, "--initial-election-tick-advance=false"]), []);
});

test("listening beyond this machine is warned about", () => {
  const open = ["--listen-client-urls=http://0.0.0.0:1", "--advertise-client-urls=http://a:1"];
  assert.match(warnings(open).join(), /without TLS: .*unless authentication/);
  const closed = "http://127.0.0.2:1,http://localhost:1,http://[::1]:1,unix:///s";
  assert.deepEqual(warnings([`--listen-client-urls=${closed}`]), []);
  const peers = warnings(["--listen-peer-urls=http://10.0.0.1:2380"]);
  assert.match(peers.join(), /without TLS: .*peer port.*even with authentication/);
});

const HINTS = [
  ["--data-dri", "did you mean --data-dir?"],
  ["--listen-client-url", "did you mean --listen-client-urls?"],
  ["--experimental-max-learners", "did you mean --max-learners?"],
  ["--proxies", null],
  ["--xyzzy", null],
] as const;

for (const [flag, hint] of HINTS) {
  test(`unknown flag: ${flag}`, () => {
    const outcome = read([flag]);
    assert.ok(outcome.kind === "usage");
    assert.equal(outcome.message, `flag provided but not defined: -${flag.slice(2)}`);
    assert.equal(outcome.hint, hint);
  });
}

test("help and version win over what comes with them", () => {
  assert.equal(read(["--name=a", "-h"]).kind, "help");
  assert.equal(read(["--help"]).kind, "help");
  assert.equal(read(["--version"], { env: { ETCD_NAME: "a" } }).kind, "version");
  assert.equal(read(["--version=false"]).kind, "run");
});

test("max-cluster-version is one of three, in a file also without quotes", () => {
  const inFile = (value: string) => ({ file: `max-cluster-version: ${value}` });
  assert.equal(configOf(["--max-cluster-version=3.6"]).maxClusterVersion, "3.6");
  assert.equal(configOf(["--config-file=f"], inFile("3.7")).maxClusterVersion, "3.7");
  assert.match(reasonOf(["--max-cluster-version=3.4"]), /invalid value/);
  assert.match(reasonOf(["--config-file=f"], inFile("3.7.0")), /must be 3.5, 3.6 or 3.7/);
});

test("--io-threads is auto, or a number up to 16 from a flag, a variable or a file", () => {
  const threadsOf = (args: string[], env = {}): unknown => {
    const outcome = interpret(args, {
      env,
      readFile: () => "io-threads: 3",
      hasMember: () => false,
    });
    return outcome.kind === "run" ? outcome.ioThreads : outcome;
  };
  assert.equal(threadsOf([]), null);
  assert.equal(threadsOf(["--io-threads=auto"]), "auto");
  assert.equal(threadsOf(["--io-threads=0"]), 0);
  assert.equal(threadsOf([], { ETCD_IO_THREADS: "16" }), 16);
  assert.equal(threadsOf(["--config-file=f"]), 3);
  for (const text of ["17", "-1", "1.5", "", "many"])
    assert.match(reasonOf([`--io-threads=${text}`]), /a number from 0 to 16/);
});

test("--memory-limit takes bytes, or a decimal or binary unit", () => {
  const sizes = ["4096", "512MiB", "1.5Gi", "2GB"].map(
    (size) => configOf(["--memory-limit", size]).memoryLimitBytes,
  );
  assert.deepEqual(sizes, [4096, 2 ** 29, 1.5 * 2 ** 30, 2e9]);
  assert.equal(
    configOf(["--config-file=f"], { file: "memory-limit: 1Gi" }).memoryLimitBytes,
    2 ** 30,
  );
  assert.match(reasonOf(["--memory-limit=-1"]), /expected a size such as 512MiB/);
});

test("auth flags are read, and bad token options stop the start", () => {
  assert.deepEqual(configOf(["--auth-token-ttl=7"]).authToken, { kind: "simple", ttlMs: 7000 });
  assert.deepEqual(configOf(["--auth-token="]).authToken, { kind: "none" });
  const jwt = "--auth-token=jwt,sign-method=ES256";
  assert.deepEqual(configOf([`${jwt},priv-key=a,pub-key=b,ttl=2m`]).authToken, {
    kind: "jwt",
    signMethod: "ES256",
    privateKeyFile: "a",
    publicKeyFile: "b",
    ttlMs: 120_000,
  });
  assert.match(warnings([`${jwt},x=1`]).join(), /unknown JWT options/);
  assert.equal(configOf(["--bcrypt-cost=3"]).bcryptCost, 10);
  assert.equal(configOf(["--bcrypt-cost=4"]).bcryptCost, 4);
  assert.equal(configOf(["--bcrypt-cost=32"]).bcryptCost, 10);
  const around = { env: {}, readFile: () => "", hasMember: () => false };
  for (const flag of [
    "--auth-token=foo",
    "--auth-token=jwt,sign-method=none",
    `${jwt},ttl`,
    `${jwt},ttl=x`,
    `${jwt},a=1,a=1`,
  ]) {
    const result = interpret([flag], around);
    assert.match(result.kind === "invalid" ? result.message : "", /invalid auth options/, flag);
  }
});

test("no setting with a replaced byte is used, wherever it comes from", () => {
  const text = "/a\ufffd";
  const flags = FLAGS.filter(({ kind }) => ["string", "list", "sortedList"].includes(kind));
  for (const { name, kind, fileKey } of flags) {
    const refusal = new RegExp(`^--${name} is not valid UTF-8`);
    assert.match(reasonOf([`--${name}=${text}`]), refusal);
    assert.match(reasonOf([], { env: { [envName(name)]: text } }), refusal);
    if (kind !== "string" || fileKey === null || name === "config-file") continue;
    const file = fileKey.reduceRight<unknown>((value, key) => ({ [key]: value }), text);
    assert.match(reasonOf(["--config-file=f"], { file: JSON.stringify(file) }), refusal);
  }
  assert.match(reasonOf(["--listen-client-urls=unix:///a\ufffd"]), /is not valid UTF-8/);
  assert.equal(configOf(["--data-dir=\u3000你好"]).dataDir, lastingPath("\u3000你好"));
});

test("a configuration file does not drop an encryption key in silence", () => {
  const file = "name: a";
  const env = { ETCD_ENCRYPTION_KEY_FILE: "key" };
  const onLine = ["--config-file=c", "--encryption-key-file=key"];
  assert.match(reasonOf(onLine, { file }), /protection would be missing/);
  assert.match(reasonOf(["--config-file=c"], { file, env }), /protection would be missing/);
  assert.match(reasonOf(["--config-file=c"], { file: "encryption-key-file:" }), /empty/);
  assert.equal(
    read(onLine, { file: "encryption-key-file: other\nencryption-key-command:" }).kind,
    "run",
  );
});

test("a duration in the file may be written as in a flag", () => {
  const file = "watch-progress-notify-interval: 5s\ngrpc-keepalive-interval: 1d";
  const flags = ["--watch-progress-notify-interval=5s", "--grpc-keepalive-interval=24h"];
  const config = configOf(["--config-file=f"], { file });
  assert.equal(config.grpcKeepaliveIntervalMs, 86_400_000);
  assert.equal(config.watchProgressNotifyIntervalMs, configOf(flags).watchProgressNotifyIntervalMs);
});

test("an error in the file has its line and the expected form, and quotes no value", () => {
  for (const [text, expected] of [
    ["watch-progress-notify-interval: 5 seconds", /^f, line 3: .*interval must be .* such as 5s/],
    ["Pre-Vote: 3", /^f, line 3: pre-vote must be true or false/],
    ["listen-client-urls: [http://a:1]", /^f, line 3: .* one string with commas/],
    ["listen-client-urls: foo", /^f, line 3: .*URL scheme must be/],
    ["log-outputs: [a,\nb]\nmax-wals: x", /^f, line 5: max-wals must be a whole number/],
    [
      "discovery-config:\n  client:\n    auth: {password: 424242}",
      /^f, line 5: .*password must be a string/,
    ],
    ["a: &a {cert-file: 3}\npeer-transport-security: *a", /^f, line 4: .*cert-file must be/],
    ["peer-transport-security: true", /^f, line 3: .* must be a block/],
    ["a: b: 424242", /^f is not valid YAML: .* at line 3, column \d+\. Write/],
    ["cors: *424242", /^f is not valid YAML: .* at line 3; quote/],
  ] as const) {
    const reason = reasonOf(["--config-file=f"], { file: `# A comment\r\nname: a\r\n${text}` });
    assert.match(reason, expected);
    assert.doesNotMatch(reason, /424242|unmarshal/);
  }
});

test("a login in the URL of a primary is refused, and not printed", () => {
  const reason = reasonOf(["--standby-of=app:hunter2@a:2379"]);
  assert.match(reason, /must not contain a user/);
  assert.doesNotMatch(reason, /hunter2/);
});
