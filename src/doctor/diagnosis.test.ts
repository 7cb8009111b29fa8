import assert from "node:assert/strict";
import { test } from "node:test";
import { commandLines, displayed, isRepeated } from "./commands.ts";
import { diagnose, diagnoseFile, type Diagnosis } from "./diagnosis.ts";
import {
  type CertificateFacts,
  type Facts,
  failuresTolerated,
  memberToSurvey,
  storedBytesMax,
} from "./facts.ts";
import type { Space } from "./space/tally.ts";
import { factsOf, latency, MB, NOW_MS, type Patch, spaceOf } from "./testing/facts.ts";
import { adviceOf, filled, FINDINGS } from "./texts.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
const GONE: Patch = { contact: "unreachable", state: null, vitals: null };
const FROZEN: Patch = { ...GONE, contact: "silent" };
const MISSES_C: Patch = { vitals: { peers: { b: latency() } } };
const NO_METRICS: Patch = { vitals: null };
const LEADERLESS: Patch = { state: { leader: "" }, vitals: { peers: {} }, readError: "timeout" };
const SLOW: Patch = { vitals: { walSync: latency([9, 99, 120], [30]) } };
const errors = (...texts: string[]): Patch => ({ state: { errors: texts }, readError: "refused" });
const CORRUPT_C = errors("memberID:12 alarm:CORRUPT ");
const third = (patch: Patch): Facts => factsOf([{}, {}, patch]);

function sized(fileMb: number, inUseMb = fileMb, quotaMb = 1000, alarms: string[] = []): Facts {
  const fileBytes = fileMb * MB;
  const inUseBytes = inUseMb * MB;
  const quotaBytes = quotaMb * MB;
  return factsOf([{ state: { fileBytes, inUseBytes, quotaBytes, errors: alarms } }]);
}

function expiring(leftMs: number, more: Partial<CertificateFacts> = {}): Facts {
  const one = { subject: "s", place: "a:1", isFile: false, expiresAtMs: NOW_MS + leftMs };
  return factsOf([{}], { certificates: [{ use: "server", ...one, ...more }] });
}

/** `!` marks a critical finding, and `?` what was not checked. */
function summary({ findings, unchecked }: Diagnosis): string {
  const found = findings.map(({ id, severity }) => (severity === "critical" ? `!${id}` : id));
  return [...found, ...unchecked.map(({ id }) => `?${id}`)].join(" ");
}

function table(rule: string, rows: [string, Facts, (Space | string)?][], show = summary): void {
  test(rule, () => {
    const results = rows.map(([, facts, space]) => show(diagnose(facts, space ?? spaceOf())));
    assert.deepEqual(
      results,
      rows.map(([expected]) => expected),
    );
  });
}

table("a member is down only if the cluster misses it too", [
  ["", factsOf()],
  ["", factsOf([{}])],
  ["?status", third(GONE)],
  ["?status", factsOf([GONE, {}, {}])],
  ["?status", third({ state: null })],
  ["!member-down", factsOf([MISSES_C, {}, GONE])],
  ["member-down", factsOf([MISSES_C, {}, GONE, {}, {}])],
  ["member-down two-voters", factsOf([MISSES_C, {}, { ...GONE, isLearner: true }])],
  ["!member-silent", third(FROZEN)],
  ["!member-silent", factsOf([MISSES_C, {}, FROZEN])],
  ["!member-silent ?metrics", factsOf([NO_METRICS, NO_METRICS, GONE])],
  ["!member-silent ?members", factsOf([MISSES_C, {}, GONE], { listError: "x" })],
  ["!member-unjoined", factsOf([MISSES_C, {}, { ...GONE, endpoint: "", name: "third" }])],
  ["!member-unstarted", factsOf([MISSES_C, {}, { ...GONE, endpoint: "" }])],
  ["!no-answer ?space", factsOf([GONE, FROZEN]), "none"],
  ["!cut-off !member-silent !member-silent", factsOf([LEADERLESS, GONE, GONE])],
  ["!cut-off ?members", factsOf([LEADERLESS], { listError: "x" })],
  ["!no-quorum !member-silent", factsOf([LEADERLESS, { state: { leader: "" } }, FROZEN])],
  ["!no-quorum !quorum-unstarted two-voters", factsOf([LEADERLESS, { ...GONE, endpoint: "" }])],
  ["!no-quorum ?status", factsOf([{ state: null, vitals: { hasLeader: false } }])],
]);

test("without a leader, no finding prints a command that needs one", () => {
  const alarms = ["memberID:10 alarm:NOSPACE", "memberID:11 alarm:CORRUPT"];
  const alarmed: Patch = { state: { leader: "", errors: alarms, fileBytes: 999 * MB } };
  const voters = [LEADERLESS, alarmed, GONE, FROZEN, { ...GONE, endpoint: "" }];
  const kinds = voters.flatMap((each) => [each, { ...each, isLearner: true }]);
  for (const others of kinds.flatMap((b) => [[b], ...kinds.map((c) => [b, c])])) {
    for (const { id, steps } of diagnose(factsOf([LEADERLESS, ...others]), spaceOf()).findings) {
      for (const { words } of steps) assert.match(words[0]!, /^endpoint$/, id);
    }
  }
});

table("a running member must serve, keep up, and match the others", [
  ["!member-stuck", third({ state: { leader: "" } })],
  ["!member-stuck", third({ readError: "timeout" })],
  ["", third({ state: { lagEntries: 99 } })],
  ["member-lagging", third({ state: { lagEntries: 100 } })],
  ["!refusing", factsOf([errors("DISK_HUNG: x"), errors("DISK_HUNG: x"), {}])],
  ["!corrupt", third(CORRUPT_C)],
  ["!corrupt-cluster", third(errors("alarm:CORRUPT"))],
  ["!corrupt-cluster", third(errors("memberID:193 alarm:CORRUPT"))],
  ["!refusing", third(errors("memberID:193 alarm:CORRUPT", "MAY_LACK_WRITES: x"))],
  ["!corrupt-cluster !refusing", factsOf([{}, errors("OWN_WRITES: x"), CORRUPT_C])],
  ["!corrupt !refusing", factsOf([{}, errors("DISK_FULL: x"), CORRUPT_C])],
  ["mixed-versions", third({ state: { version: "3.6.2" } })],
  ["mixed-versions", third({ vitals: { isSkein: true } })],
  ["!unsafe-mix", third({ vitals: { unsafePeers: ["3.5.17"] } })],
  ["!key-reload", third({ vitals: { hasKeyReloadFailed: true } })],
  ["?metrics", third(NO_METRICS)],
  ["two-voters", factsOf([{}, {}])],
  ["?members", factsOf([{}, {}], { listError: "x" })],
  ["", third({ vitals: { clusterId: "c1" } })],
  ["!mixed-cluster-ids", third({ vitals: { clusterId: "c2", hasLeader: false } })],
  [
    "!mixed-cluster-ids",
    factsOf([{ vitals: { clusterId: "c2" } }, { vitals: { clusterId: "c3" } }], { clusterId: "" }),
  ],
  ["!other-cluster", factsOf([{}], { foreignEndpoints: ["x:1"] })],
  [
    "!split-cluster ?status",
    factsOf([{}, {}, { contact: "unreachable", state: null }], { splitEndpoints: ["a:1", "x:1"] }),
  ],
  ["", factsOf([{}], { federation: { isServing: true, problem: "" } })],
  ["federation", factsOf([{}], { federation: { isServing: true, problem: "x" } })],
  ["!federation", factsOf([{}], { federation: { isServing: false, problem: "" } })],
]);

const link = (readMs: number, peerMs: number) =>
  factsOf([{ readMs, vitals: { peers: { b: latency([4, 99]) } } }, { readMs: peerMs }, {}]);
const syncs = (...lists: number[][]) => third({ vitals: { walSync: latency(...lists) } });
table("latency needs enough observations, and the present outweighs the past", [
  ["", syncs([4, 20], [30])],
  ["", syncs([3, 999], [30])],
  ["", syncs([], [29, 999])],
  ["slow-disk", syncs([], [30, 21])],
  ["slow-disk", syncs([4, 21], [9999, 1])],
  ["", syncs([], [500, 1, 200])],
  ["", syncs([], [499, 1, 999])],
  ["slow-disk", syncs([19, 1], [500, 1, 201])],
  ["", syncs([20, 1], [500, 99, 999])],
  ["", third({ vitals: { commit: latency([4, 100]) } })],
  ["slow-disk", third({ vitals: { commit: latency([4, 101]) } })],
  ["", third({ vitals: { peers: { a: latency([4, 50]) } } })],
  ["", third({ vitals: { diskWaitMs: 200 } })],
  ["!likely-loss", third({ vitals: { doubtedCopy: "/data/member/doubted" } })],
  ["io-threads", third({ vitals: { advisedIoThreads: 2 } })],
  ["stalled-disk", third({ vitals: { diskWaitMs: 201 } })],
  ["", link(50, 50)],
  ["slow-peer", link(50, 51)],
  ["slow-peer", link(51, 50)],
  ["slow-peer", third({ vitals: { peers: { a: latency([4, 51]), b: latency([4, 51]) } } })],
]);

table("a certificate is a warning for a month, and critical for a week", [
  ["", expiring(30 * DAY_MS + 1)],
  ["certificate-expiring", expiring(30 * DAY_MS)],
  ["certificate-expiring", expiring(7 * DAY_MS + 1)],
  ["!certificate-expiring", expiring(7 * DAY_MS)],
  ["!certificate-expiring", expiring(0)],
  [
    "!certificate-expired two-voters",
    factsOf([{}, {}], { certificates: expiring(-1).certificates }),
  ],
  ["?extensions", factsOf([{}], { extensionsError: "late" })],
  ["?certificates", factsOf([{}], { unreadCertificates: ["a:2"] })],
]);

const lateAfter = (lateAfterMs: number): Facts =>
  factsOf([{}], { backup: { target: "s3://b", timeMs: 0, lateAfterMs } });

table("a backup that has stopped reporting is a warning", [
  ["", lateAfter(NOW_MS)],
  ["backup-overdue", lateAfter(NOW_MS - 1)],
  ["?backup", factsOf([{}], { backup: "permission denied" })],
]);

table("the fullest member decides about the quota, and any member about free space", [
  ["", sized(799)],
  ["quota", sized(800)],
  ["quota", sized(899)],
  ["!quota", sized(900)],
  ["", sized(900, 900, -1)],
  ["?metrics ?quota", third({ state: { quotaBytes: 0 }, vitals: null })],
  ["?quota", sized(900, 900, 0)],
  ["!quota", third({ state: { quotaBytes: 0 }, vitals: { quotaBytes: MB } })],
  ["!no-space", sized(1, 1, 1000, ["memberID:10 alarm:NOSPACE "])],
  ["quota ?some-keys", sized(800), spaceOf({ liveBytes: MB }, { hasAllKeys: false })],
  ["fragmentation", sized(100, 50)],
  ["fragmentation", third({ state: { fileBytes: 51 * MB } })],
  ["", sized(101, 51)],
  ["", sized(50, 1)],
  ["", sized(50, 1, -1)],
  ["fragmentation", sized(11, 1, 40)],
  ["", sized(11, 1, 41)],
]);

const ALARM = ["alarm:NOSPACE"];
const SECRETS = spaceOf({ liveBytes: 600 * MB }, {}, "/registry/secrets/shop/a");
const FEW_SAMPLED = spaceOf({ liveBytes: MB, unreadValues: 1 }, { isExact: false });
table(
  "the advice about the quota fits what fills the file",
  [
    ["quota live", sized(800), SECRETS],
    ["no-space live", sized(1001, 1001, 1000, ALARM), SECRETS],
    ["quota live", sized(800), spaceOf({ liveBytes: 600 * MB, oldVersions: 100_000 })],
    ["quota", sized(800), spaceOf({ liveBytes: 600 * MB, historyBytes: MB })],
    ["no-space, quota", sized(1001, 1001, 1000, ALARM), spaceOf({ historyBytes: MB })],
    ["quota free", sized(800, 700), SECRETS],
    ["no-space past", sized(1001, 1001, 2000, ALARM), SECRETS],
    ["no-space unknown", sized(1001, 1001, 0, ALARM), "skipped"],
    ["quota unknown", sized(800), "skipped"],
    ["quota unknown", sized(800), spaceOf({ liveBytes: MB }, { hasAllKeys: false })],
    ["quota unknown", sized(800), FEW_SAMPLED],
  ],
  ({ findings }) => findings.map(({ id, cause = "" }) => `${id} ${cause}`.trim()).join(", "),
);

table(
  "live keys that fill the quota are named",
  [
    ["secrets with about 800: tree /registry/secrets/", sized(800), SECRETS],
    ["/k/ with about 800: tree /k/", sized(800), spaceOf({ liveBytes: 400 * MB })],
    ["big with about 800: tree big", sized(800), spaceOf({ liveBytes: 400 * MB }, {}, "big")],
  ],
  (diagnosis) => {
    const finding = diagnosis.findings[0]!;
    const advice = filled(
      adviceOf(finding),
      finding.values,
      (bytes) => `${Math.round(bytes / MB)}`,
    );
    return `${/part is (.*?)\./.exec(advice)?.[1]}: ${commands(diagnosis)}`;
  },
);

const started = (agoMs: number): Patch => ({ vitals: { startedAtMs: NOW_MS - agoMs } });
const compacted = (agoMs: number) => third({ vitals: { compactedAtMs: NOW_MS - agoMs } });
const HISTORY = { liveBytes: 50 * MB, historyBytes: 50 * MB };
const SAMPLED = spaceOf({ liveBytes: 30 * MB - 100, oldVersions: 1 }, { isExact: false });
table("history counts if it outweighs the live keys, also if no key explains it", [
  ["no-compaction", factsOf(), spaceOf(HISTORY)],
  ["?compaction", factsOf([started(300_000)]), spaceOf(HISTORY)],
  ["?compaction", factsOf([started(2 * HOUR_MS)]), spaceOf(HISTORY)],
  ["?metrics ?compaction", factsOf([NO_METRICS]), spaceOf(HISTORY)],
  ["", factsOf([started(300_000)]), spaceOf()],
  ["no-compaction", factsOf([started(0), started(2 * HOUR_MS + 1), started(0)]), spaceOf(HISTORY)],
  ["", factsOf(), spaceOf({ ...HISTORY, liveBytes: 51 * MB })],
  ["", factsOf(), spaceOf({ historyBytes: 49 * MB })],
  ["no-compaction", factsOf(), spaceOf({ oldVersions: 100_000 })],
  ["", factsOf(), spaceOf({ oldVersions: 99_999 })],
  ["", compacted(0), spaceOf({ oldVersions: 100_000 }, { oldestRevision: 2 })],
  ["fast-history", sized(100, 100, 200), spaceOf(HISTORY, { oldestRevision: 2 })],
  ["", sized(100, 100, 201), spaceOf(HISTORY, { oldestRevision: 2 })],
  ["", sized(100, 100, -1), spaceOf(HISTORY, { oldestRevision: 2 })],
  ["", compacted(2 * HOUR_MS), spaceOf(HISTORY, { oldestRevision: 2 })],
  ["no-compaction", compacted(2 * HOUR_MS + 1), spaceOf(HISTORY, { oldestRevision: 2 })],
  ["", sized(90), SAMPLED],
  ["no-compaction ?deleted-keys", sized(91), SAMPLED],
  ["", { ...sized(91), spareReplicas: 0 }, SAMPLED],
  ["?some-keys", sized(91), spaceOf({}, { isExact: false, hasAllKeys: false })],
]);

/** The commands of the worst finding, with `@` for `--endpoints=`. */
function commands({ findings }: Diagnosis): string {
  const lines = commandLines(findings[0]!.steps, { flags: {}, inEnvironment: [] }).join("; ");
  return lines.replace(/skeinctl | --command-timeout=10m|:1/g, "").replaceAll("--endpoints=", "@");
}

const KUBEADM = { use: "client", isFile: true, place: "/etc/kubernetes/pki/c" } as const;
const FOLDER_CA: CertificateFacts = {
  use: "CA",
  isFile: true,
  subject: "Skein client CA 1",
  place: "prod/admin/ca.crt",
  expiresAtMs: Infinity,
};
const ADD_C = "endpoint health @c; # member remove c @a && member add c --peer-urls=http://c:2";
table(
  "commands go to members that can take them, and remove only what a majority rejects",
  [
    [`${ADD_C} --learner @a`, factsOf([MISSES_C, {}, GONE])],
    [
      "endpoint health @c; # member provision c=c:2 --replace=c @a",
      factsOf([MISSES_C, {}, GONE], { certificates: [FOLDER_CA] }),
    ],
    [
      "skeinutl renew prod/",
      factsOf([{}], { certificates: [FOLDER_CA, ...expiring(0).certificates] }),
    ],
    [`${ADD_C} --learner @a`, factsOf([MISSES_C, {}, { ...GONE, isLearner: true }])],
    ["endpoint health @c", third(FROZEN)],
    ["endpoint health @a,b,c", factsOf([LEADERLESS, GONE, GONE])],
    ["endpoint status @a,b", factsOf([{}, { state: { lagEntries: 100 } }, GONE])],
    ["endpoint hashkv @a,b,c; # member remove c @a,b && alarm disarm @a,b", third(CORRUPT_C)],
    ["endpoint hashkv @a,b,c", factsOf([{}, { isLearner: true }, CORRUPT_C])],
    ["endpoint hashkv @a,b,c", factsOf([errors("alarm:CORRUPT"), {}, CORRUPT_C])],
    ["endpoint health @c", third(errors("DISK_FULL: x"))],
    ["endpoint health @c", third({ readError: "x" })],
    ["shard status @c", third(errors("SHARD_NO_LEADER: x"))],
    ["member promote c @a,b", third({ isLearner: true })],
    ["member list @a,b", factsOf([{}, {}])],
    ["move-leader c @a", factsOf([SLOW, SLOW, {}])],
    ["vmstat 1 5", factsOf([SLOW, SLOW, NO_METRICS])],
    ["vmstat 1 5", third(SLOW)],
    ["compaction 900 --physical; defrag --cluster; alarm disarm", sized(9, 9, 9, ALARM), "x"],
    ["alarm disarm", sized(1, 1, 9, ALARM), "x"],
    [
      "compaction 950 --physical; defrag --cluster",
      sized(900),
      spaceOf(HISTORY, { revision: 950 }),
    ],
    [
      "snapshot save before-compaction-900.db @a && compaction 900 --physical; defrag --cluster",
      sized(899),
    ],
    ["defrag --cluster", sized(900), spaceOf({}, { oldestRevision: 900 })],
    ["openssl s_client -showcerts -connect a", expiring(0)],
    [`openssl x509 -noout -subject -issuer -enddate -in ${KUBEADM.place}`, expiring(0, KUBEADM)],
    [
      "kubeadm certs renew apiserver-etcd-client",
      expiring(0, { ...KUBEADM, subject: "kube-apiserver-etcd-client" }),
    ],
  ],
  commands,
);

table(
  "a title has the figures that decided",
  [
    ["The database of a has 92% of its quota: 920 of 1000", sized(920)],
    ["75% of the database of a is free space: 150", sized(200, 50)],
    ["No recent compaction: 899 revisions keep about 61 of history", sized(91), SAMPLED],
    [
      "A round trip from c to b takes 70 ms, and 1% take over 80 ms",
      third({ vitals: { peers: { a: latency([4, 60]), b: latency([4, 70, 80]) } } }),
    ],
    ["The server certificate s of a:1 expires on 2030-01-02", expiring(DAY_MS)],
    ["Alarm CORRUPT: the data of c differs from that of the others", third(CORRUPT_C)],
  ],
  ({ findings: [first] }) =>
    filled(FINDINGS[first!.id][0], first!.values, (bytes) => `${bytes / MB}`),
);

test("during an upgrade, the doctor says which member runs which version of Skein", () => {
  const running = (skeinVersion: string): Patch => ({
    state: { version: "3.7.5" },
    vitals: { isSkein: true, skeinVersion },
  });
  const facts = factsOf([running("0.1.0"), running("0.2.0"), running("0.1.0")]);
  const finding = diagnose(facts, spaceOf()).findings.find(({ id }) => id === "mixed-versions");
  const expected = "Skein 0.1.0 for etcd API 3.7.5 (a, c), Skein 0.2.0 for etcd API 3.7.5 (b)";
  assert.ok(JSON.stringify(finding).includes(expected), JSON.stringify(finding));
});

test("only working voters count towards the failures that a cluster can take", () => {
  const healthy = [1, 2, 3, 4, 5].map((length) => factsOf(Array.from({ length }, () => ({}))));
  assert.deepEqual(healthy.map(failuresTolerated), [0, 0, 1, 1, 2]);
  const others = [GONE, FROZEN, LEADERLESS, { isLearner: true }].map(third);
  others.push(
    factsOf([LEADERLESS]),
    factsOf(undefined, { spareReplicas: 0 }),
    factsOf([{}], { listError: "x" }),
  );
  assert.deepEqual(others.map(failuresTolerated), [1, 0, 0, 0, 0, 0, null]);
});

test("keys are read from a follower that is well, and else from the leader", () => {
  const chosen = (...patches: NonNullable<Parameters<typeof factsOf>[0]>) =>
    memberToSurvey(factsOf(patches))?.id;
  const lagging = { state: { lagEntries: 1 } };
  const learner = { isLearner: true };
  assert.equal(chosen({}, {}), "b", "a healthy follower comes before the leader");
  assert.equal(chosen({}, FROZEN), "a", "the follower does not answer");
  assert.equal(chosen({}, LEADERLESS), "a", "the follower cannot read");
  assert.equal(chosen({}, learner), "a", "the follower is a learner");
  assert.equal(chosen({}, lagging), "a", "the follower lags");
  assert.equal(chosen(lagging, lagging), "b", "no member is healthy");
  assert.equal(chosen(lagging, learner), "a", "any voter comes before a learner");
  assert.equal(chosen(GONE, learner), "b", "only a learner answers");
  const clusters = [
    third({ state: { inUseBytes: 5 } }),
    factsOf([{}, {}], { spareReplicas: 0 }),
    factsOf([GONE]),
  ];
  assert.deepEqual(clusters.map(storedBytesMax), [MB, 2 * MB, Infinity]);
});

test("a file's findings lead to no command that changes a cluster", () => {
  const database = { name: "f", fileBytes: 200 * MB, inUseBytes: 100 * MB, quotaBytes: 0 };
  const diagnosis = diagnoseFile(database, ["NOSPACE", "CORRUPT"], spaceOf(HISTORY));
  assert.equal(summary(diagnosis), "!corrupt-cluster !no-space fragmentation ?file ?compaction");
  for (const { steps } of diagnosis.findings) assert.deepEqual(steps, [{ words: ["doctor"] }]);
  assert.equal(summary(diagnoseFile(database, [], spaceOf())), "fragmentation ?file");
});

test("no part of a comment gets a line of its own", () => {
  const lines = ["a && skeinctl b", "# a && skeinctl b"].map(displayed);
  assert.deepEqual(lines, [["a &&", "skeinctl b"], ["# a && skeinctl b"]]);
});

test("a command is quoted, and overrides a variable with a variable", () => {
  const step = { words: ["it's $(x)\n"], flags: { endpoints: "b", "command-timeout": "1m" } };
  const connection = {
    flags: { endpoints: "a", key: "my key", "discovery-srv": "d" },
    inEnvironment: ["command-timeout"],
  };
  assert.deepEqual(commandLines([step], connection), [
    "ETCDCTL_COMMAND_TIMEOUT=1m skeinctl 'it'\\''s $(x)?' --endpoints=b --key='my key'",
  ]);
});

test("variables that the shell lacks are exported once, before the commands", () => {
  const flags = { endpoints: "a", cacert: "my ca", key: "k" };
  const connection = { flags, inEnvironment: ["endpoints", "cacert"] };
  const steps = [{ words: ["x"] }, { words: ["y"], flags: { endpoints: "b" } }];
  assert.deepEqual(commandLines(steps, connection), [
    "export ETCDCTL_ENDPOINTS=a ETCDCTL_CACERT='my ca'",
    "skeinctl x --key=k",
    "ETCDCTL_ENDPOINTS=b skeinctl y --key=k",
  ]);
  assert.deepEqual(commandLines([{ program: "vmstat", words: [] }], connection), ["vmstat"]);
});

test("commands are left out only if one earlier finding has each of them as a whole line", () => {
  assert.equal(isRepeated(["a", "c"], [["x"], ["a", "b", "c"]]), true);
  assert.equal(isRepeated(["a"], [["a --endpoints=b"]]), false);
  assert.equal(isRepeated(["a", "b"], [["a"], ["b"]]), false);
});

test("a member whose disk hangs is no reserve, although it serves", () => {
  assert.equal(failuresTolerated(factsOf([errors("DISK_HUNG: x"), {}, {}])), 0);
});
