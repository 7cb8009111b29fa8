import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { decodeEffectData } from "../../../proto/gen/skeinpb.ts";
import { eventsOf, FakeEtcd, pointAfter } from "../testing/fake-etcd.ts";
import { KeysDigest } from "./digests.ts";
import { type Step, watchAfter } from "./follow.ts";

/** The steps up to the first confirmation, for a backup that has `known`. */
async function follow(etcd: FakeEtcd, known: string[], steps: Step[] = []): Promise<Step[]> {
  const fresh = known.length === 0 ? new KeysDigest() : null;
  for await (const step of watchAfter(etcd.session, "c1", pointAfter(known), fresh)) {
    steps.push(step);
    if (step.completeMs > 0) break;
  }
  return steps;
}

test("changes that are caught up are not live, and only the last one is confirmed", async (t) => {
  t.mock.method(Date, "now", () => 5000);
  const history = ["a=1", "b=1", "a c=1"];
  using etcd = new FakeEtcd(history);
  const steps = await follow(etcd, ["a=1"]);
  assert.deepEqual(
    steps.flatMap(({ entries }) => entries.map(({ index }) => index)),
    [3, 4],
  );
  assert.ok(steps.every(({ isLive }) => !isLive));
  assert.equal(steps[0]!.timeMs, 5000);
  const position = { index: 4, term: 0, checksum: 0, proof: pointAfter(history).proof };
  assert.partialDeepStrictEqual(steps.at(-1), { revision: 4, position, completeMs: 5000 });
});

test("an idle watch is confirmed, on one connection, and that counts as progress", async () => {
  using etcd = new FakeEtcd([]);
  assert.equal((await follow(etcd, [])).length, 1);
  assert.deepEqual(etcd.seen, { progress: 1, isPinned: true, lookups: [] });
});

test("each change is stored with the TTL of its lease, unless the lease has ended", async () => {
  using etcd = new FakeEtcd(["a=1@7", "b=1", "c=1@-1", "d=1@9"]);
  const parts = (await follow(etcd, [])).flatMap(({ effects }) => effects);
  const leases = parts.flatMap(({ data }) => decodeEffectData(data, 0, data.length).leases);
  assert.deepEqual(
    leases.map(({ ttl }) => ttl),
    [7, 9],
  );
  assert.deepEqual(etcd.seen.lookups, [7n, -1n, 9n]);
});

test("nothing is taken from another history or another cluster", async () => {
  using etcd = new FakeEtcd(["a=2", "b=1"]);
  const steps: Step[] = [];
  await assert.rejects(follow(etcd, ["a=1"], steps), /other keys at revision 2/);
  etcd.clusterId = 2n;
  await assert.rejects(follow(etcd, [], steps), /cluster id is 2/);
  assert.deepEqual(steps, []);
});

test("the changes before a missed compaction are kept", async () => {
  using etcd = new FakeEtcd(["a=1", "a=2", "a=3"]);
  etcd.responses = [{ events: eventsOf(2, "a=1") }, { canceled: true, compactRevision: 4 }];
  await assert.rejects(follow(etcd, []), { code: "OutOfRange", message: /beyond revision 2,/ });
});

test("after a confirmation, a change is live and its lease is looked up again", async (t) => {
  t.mock.method(Date, "now", () => 5000);
  using etcd = new FakeEtcd(["a=1@7"]);
  const responses = new PassThrough({ objectMode: true });
  etcd.responses = responses;
  responses.write({ events: eventsOf(2, "a=1@7") });
  for await (const step of watchAfter(etcd.session, "c1", pointAfter([]), new KeysDigest())) {
    if (step.entries.length === 0) {
      etcd.revision = 3;
      responses.write({ events: eventsOf(3, "b=1@7") });
    } else assert.equal(step.isLive, step.revision === 3);
    if (step.revision === 3) break;
  }
  assert.deepEqual(etcd.seen.lookups, [7n, 7n]);
});
