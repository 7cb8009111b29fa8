/**
 * etcd finishes a hash, or the reading of history, even if the call is cancelled
 * (docs/design/backup.md#watch-cost).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../base/testing/tier.ts";
import * as pb from "../proto/gen/etcdserverpb.ts";
import { createKeyValue } from "../proto/gen/mvccpb.ts";
import type { CallOptions, Client } from "./index.ts";
import { follow } from "./recipes/follow.ts";
import type { FakeCluster, SeenCall } from "./testing/fake-cluster.ts";
import { answer, outcome, rig, silent } from "./testing/rig.ts";
import { pause } from "./transport/pause.ts";

const REVISION = 9;
const signal = new AbortController().signal;

function send({ connection, streamId }: SeenCall, fields: Partial<pb.WatchResponse>): void {
  const header = { ...pb.createResponseHeader(), revision: REVISION };
  const response = { ...pb.createWatchResponse(), header, ...fields };
  connection.send(streamId, pb.encodeWatchResponseToBytes(response));
}

function requestOf({ message }: SeenCall): NonNullable<pb.WatchRequest["requestUnion"]> {
  return pb.decodeWatchRequest(message, 0, message.length).requestUnion!;
}

/** Each hash or watch blocks its member for `workMs`. Returns the calls that began such work. */
function blockFor(cluster: FakeCluster, workMs: number): SeenCall[] {
  const begun: SeenCall[] = [];
  const kv = { ...createKeyValue(), modRevision: REVISION };
  for (const server of cluster.servers) {
    let busyUntilMs = 0;
    const whenFree = (step: () => void) =>
      cluster.startTimer(busyUntilMs - cluster.monotonicMs(), step);
    server.behaviour = (call) => {
      const isWatch = call.path.endsWith("Watch");
      if (isWatch && requestOf(call).case === "progressRequest") return;
      if (isWatch || call.path.includes("Hash")) {
        begun.push(call);
        busyUntilMs = cluster.monotonicMs() + workMs;
      }
      if (!isWatch) return void whenFree(() => answer(call));
      call.connection.headersOnly(call.streamId);
      send(call, { created: true });
      whenFree(() => send(call, { events: [{ type: 0, kv, prevKv: undefined }] }));
    };
  }
  return begun;
}

function history(client: Client): Promise<unknown> {
  return client.watch("k", { startRevision: 2, progressIntervalMs: 300 }).next();
}

const hash = (client: Client) => client.maintenance.hashKv();

for (const [what, start, workMs, attempts] of [
  ["a hash", hash, 25_000, 1],
  ["a hash of shards", (client: Client) => client.shards.keyHash(), 25_000, 1],
  ["a hash", hash, 100_000, 3],
  ["a watch from the past", history, 25_000, 1],
  ["a watch from the past", history, 100_000, 3],
] as const) {
  test(
    `${what} that blocks a member for ${workMs} ms ends in attempt ${attempts}`,
    FULL_TIER,
    async () => {
      const { cluster, client } = await rig(3);
      const begun = blockFor(cluster, workMs);
      const result = outcome(start(client));
      await cluster.advance(3 * workMs);
      assert.equal(result.state, "done");
      assert.equal(begun.length, attempts);
      client.close();
    },
  );
}

test("a watch from the past leaves a frozen member without that delay", async () => {
  const { cluster, client } = await rig(3);
  const begun = blockFor(cluster, 25_000);
  outcome(history(client));
  await cluster.advance(100);
  begun[0]!.connection.receive = silent;
  await cluster.advance(5000);
  assert.equal(begun.length, 2);
  client.close();
});

test("a prefix that takes 25 s to read is read in attempt 3", async () => {
  const { cluster, client } = await rig(1);
  let attempts = 0;
  const read = async (options: CallOptions) => {
    attempts++;
    await pause(cluster, 25_000, options.signal!);
    options.signal!.throwIfAborted();
    return { state: null, revision: 1 };
  };
  const result = outcome(follow(client, { prefix: "", read, apply: () => true }, signal).next());
  await cluster.advance(60_000);
  assert.equal(result.state, "done");
  assert.equal(attempts, 3);
  client.close();
});

test("a recipe does not make each member read the same history", async () => {
  const { cluster, client } = await rig(3);
  const begun = blockFor(cluster, 25_000);
  const revisions = [1, REVISION];
  const read = () => Promise.resolve({ state: null, revision: revisions.shift() ?? REVISION });
  const states = follow(client, { prefix: "k", read, apply: () => true }, signal);
  await states.next();
  const next = states.next();
  await cluster.advance(11_000);
  assert.equal((await next).value.revision, REVISION);
  outcome(states.next());
  await cluster.advance(100);
  const starts = begun
    .map(requestOf)
    .map((each) => each.case === "createRequest" && each.value.startRevision);
  assert.deepEqual(starts, [2, REVISION + 1]);
  client.close();
});
