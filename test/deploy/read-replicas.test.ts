import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import type { Member } from "../../deploy/helm/skein/files/member.mts";
import {
  learnerFlags,
  LEARNERS_MAX,
  surplusReplicas,
  surplusVoters,
  votersWithoutRoom,
} from "../../deploy/helm/skein/files/read-replicas.mts";
import schema from "../../deploy/helm/skein/values.schema.json" with { type: "json" };
import { needs } from "../../src/base/testing/needs.ts";
import { memberOf } from "./members.ts";

const VOTERS = ["v0", "v1", "v2"].map((pod) => memberOf(pod));
const limit = (count: number): string => `up 1\nskein_server_max_learners ${count}\n`;
const podsOf = (members: readonly Member[]): string[] => members.map(({ pod }) => pod);

/** The verdict if `v1` has these metrics, and the other voters have the chart's limit. */
function withoutRoom(members: readonly Member[], metrics: string | null): Promise<string[]> {
  return votersWithoutRoom(members, async (pod) => (pod === "v1" ? metrics : limit(LEARNERS_MAX)));
}

test("the limit of learners has room for all read replicas and all voters", () => {
  const voters = schema.then.properties.replicas.maximum;
  assert.ok(schema.properties.readReplicas.maximum + voters <= LEARNERS_MAX);
});

test("all members have the same limit, and only read replicas serve as learners", () => {
  const flag = `--max-learners=${LEARNERS_MAX}`;
  assert.deepEqual(learnerFlags(false, {}), [flag]);
  assert.deepEqual(learnerFlags(true, {}), [flag, "--learner-reads"]);
  assert.deepEqual(learnerFlags(false, { ETCD_MAX_LEARNERS: "2" }), []);
});

test("no read replica joins while a voter has another limit, or does not tell it", async () => {
  for (const members of [VOTERS, [...VOTERS, memberOf("r0")]]) {
    assert.deepEqual(await withoutRoom(members, limit(LEARNERS_MAX)), []);
    for (const metrics of [limit(1), limit(LEARNERS_MAX * 10), "up 1\n"]) {
      assert.deepEqual(await withoutRoom(members, metrics), ["v1"], metrics);
    }
  }
});

test("a silent voter holds up only the first read replica", async () => {
  assert.deepEqual(await withoutRoom(VOTERS, null), ["v1"]);
  assert.deepEqual(await withoutRoom([...VOTERS, memberOf("r0")], null), []);
});

test("voters and read replicas are scaled down apart from each other", () => {
  const members = [
    ...VOTERS,
    memberOf("v3", { isLearner: true }),
    memberOf("r0"),
    memberOf("r1"),
    memberOf("r2", { hasStarted: false }),
    memberOf("other"),
  ];
  assert.deepEqual(podsOf(surplusVoters(members, ["v0", "v1"])), ["v2", "v3", "other"]);
  assert.deepEqual(podsOf(surplusReplicas(members, ["r0"])), ["r1", "r2"]);
  assert.deepEqual(podsOf(surplusReplicas(members, [])), ["r0", "r1", "r2"]);
});

const ENTRY = path.join(import.meta.dirname, "../../deploy/helm/skein/files/entry.mts");
/** Only the first pod has a quorum. */
const FETCH = `globalThis.fetch = async (url) =>
  new Response("", { status: url.startsWith("http://db-0.") ? 200 : 503 });`;
/** Lists two learners. Any other command is recorded, and ends the entry script. */
const SKEINCTL = `#!/bin/sh
if test "$2" != list; then echo "$@" >> changes; kill -KILL $PPID; exit; fi
echo "a, started, db-0, http://db-0.db-peers.test:2380, , false"
echo "b, started, db-1, http://db-1.db-peers.test:2380, , true"
echo "c, started, db-read-0, http://db-read-0.db-read-peers.test:2380, , true"
`;

/** Runs what the entry script does beside the server of `pod`. Returns its change of members. */
function changeMadeBy(pod: string): string {
  using dir = mkdtempDisposableSync(path.join(tmpdir(), "skein-pod-"));
  const at = (name: string): string => path.join(dir.path, name);
  const readReplicas = { name: "db-read", count: 1 };
  const settings = { name: "db", domain: "db-peers.test", replicas: 2, readReplicas };
  mkdirSync(at("config"));
  writeFileSync(at("config/settings.json"), JSON.stringify(settings));
  writeFileSync(at("skeinctl"), SKEINCTL, { mode: 0o755 });
  writeFileSync(at("fetch.mjs"), FETCH);
  writeFileSync(at("changes"), "");
  const env = { POD_NAME: pod, PATH: dir.path };
  const args = ["--import=./fetch.mjs", ENTRY, "finish"];
  // The time limit only ends a script that would wait for ever.
  const options = { cwd: dir.path, env, encoding: "utf8", timeout: 60_000 } as const;
  const { status, stderr } = spawnSync(process.execPath, args, options);
  const change = readFileSync(at("changes"), "utf8");
  if (change === "") assert.equal(status, 0, stderr);
  return change;
}

test(
  "a voter's pod promotes its learner, and a read replica's never",
  needs("a POSIX shell"),
  () => {
    assert.equal(changeMadeBy("db-1"), "member promote b\n");
    assert.equal(changeMadeBy("db-read-0"), "");
  },
);
