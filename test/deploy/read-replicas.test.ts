import assert from "node:assert/strict";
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
