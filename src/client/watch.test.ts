import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createWatchResponse,
  decodeWatchRequest,
  encodeWatchResponseToBytes,
  type WatchCreateRequest,
  type WatchResponse,
} from "../proto/gen/etcdserverpb.ts";
import { type EtcdError, WatchCompactedError } from "./index.ts";
import type { SeenCall } from "./testing/fake-cluster.ts";
import { rig } from "./testing/rig.ts";

function response(revision: number, changes: Partial<WatchResponse> = {}): Uint8Array {
  const header = { clusterId: 1n, memberId: 1n, revision, raftTerm: 2 };
  return encodeWatchResponseToBytes({ ...createWatchResponse(), header, ...changes });
}

/** `now`: of the store when it is told; larger than that of the events for history. */
function events(
  revision: number,
  keys: readonly string[],
  fragment = false,
  now = revision,
): Uint8Array {
  const list = keys.map((key) => ({
    type: 0,
    kv: {
      key: Buffer.from(key),
      value: new Uint8Array(0),
      createRevision: revision,
      modRevision: revision,
      version: 1,
      lease: 0n,
    },
    prevKv: undefined,
  }));
  return response(now, { events: list, fragment });
}

/** Members that say what a test wants, watch after watch, and then break off. */
function script(asked: WatchCreateRequest[], answers: readonly (readonly Uint8Array[])[]) {
  return ({ connection, streamId, headers, message }: SeenCall): void => {
    assert.equal(headers.get("hasleader"), undefined, "a member without a leader keeps it");
    const { requestUnion } = decodeWatchRequest(message, 0, message.length);
    assert.equal(requestUnion?.case, "createRequest");
    asked.push(requestUnion.value as WatchCreateRequest);
    connection.headersOnly(streamId);
    for (const bytes of answers[asked.length - 1] ?? []) connection.send(streamId, bytes);
    connection.end(streamId, 14, "etcdserver: no leader");
  };
}

test("an interrupted watch resumes: nothing is lost, nothing comes twice", async () => {
  const { cluster, client } = await rig();
  const asked: WatchCreateRequest[] = [];
  cluster.servers[0]!.behaviour = script(asked, [
    [response(4, { created: true }), events(6, ["a"]), events(7, ["b", "c"])],
    [],
    // A revision of which only a part came.
    [response(9, { created: true }), events(8, ["d", "e"], true)],
    [response(9, { created: true }), events(8, ["d", "e"], true), events(8, ["f"]), response(12)],
    [response(15, { created: true, canceled: false }), events(14, ["g"])],
  ]);
  const told: string[] = [];
  const options = { prefix: true, prevKv: true, progressNotify: true };
  const loop = (async () => {
    for await (const batch of client.watch("k", options)) {
      const keys = batch.events.map(({ kv }) => Buffer.from(kv.key).toString());
      told.push(`${batch.revision}: ${keys.join(" ")}`);
      if (batch.revision === 14) break;
    }
  })();
  await cluster.advance(1000);
  await loop;
  assert.deepEqual(told, ["6: a", "7: b c", "8: d e f", "12: ", "14: g"]);
  const starts = asked.map(({ startRevision }) => startRevision);
  assert.deepEqual(starts, [0, 8, 8, 8, 13]);
  assert.ok(asked.every(({ prevKv }) => prevKv));
  assert.ok(asked.every(({ fragment }) => !fragment));
  client.close();
});

test("an idle watch tracks its progress and survives compaction", async () => {
  const { cluster, client } = await rig();
  const asked: WatchCreateRequest[] = [];
  cluster.servers[0]!.behaviour = script(asked, [
    // Much happens to other keys.
    [response(4, { created: true }), response(900)],
    [response(950, { created: true }), events(960, ["a"])],
  ]);
  const next = client.watch("k").next();
  await cluster.advance(1000);
  assert.equal((await next).value?.revision, 960, "nobody asked for a report");
  assert.ok(asked.every(({ progressNotify }) => progressNotify));
  assert.equal(asked[1]?.startRevision, 901);
  client.close();
});

test("what was put before the first event came is not lost either", async () => {
  const { cluster, client } = await rig();
  const asked: WatchCreateRequest[] = [];
  cluster.servers[0]!.behaviour = script(asked, [
    [response(4, { created: true })],
    [response(9, { created: true }), events(5, ["a"])],
  ]);
  const loop = client.watch("k").next();
  await cluster.advance(1000);
  assert.equal((await loop).value?.revision, 5);
  assert.deepEqual(
    asked.slice(0, 2).map(({ startRevision }) => startRevision),
    [0, 5],
  );
  client.close();
});

test("a progress request is sent once the watch exists, also after a failure", async () => {
  const { cluster, client } = await rig();
  const asked: string[] = [];
  cluster.servers[0]!.behaviour = ({ connection, streamId, message, path }) => {
    if (path.endsWith("Status")) return connection.reply(streamId, new Uint8Array(0));
    const kind = decodeWatchRequest(message, 0, message.length).requestUnion!.case;
    asked.push(kind);
    // The first report is lost with its connection.
    if (kind === "progressRequest" && asked.length === 2) return connection.drop("lost");
    if (kind === "progressRequest") {
      // Those of watch 0 come by themselves; nobody wants them.
      connection.send(streamId, response(8));
      connection.send(streamId, response(9, { watchId: -1n }));
      connection.send(streamId, response(10));
      connection.send(streamId, events(11, ["k"]));
      return;
    }
    connection.headersOnly(streamId);
    connection.send(streamId, response(4, { created: true }));
  };
  const watch = client.watch("k");
  const next = watch.next();
  client.requestWatchProgress();
  await cluster.advance(1000);
  const report = (await next).value!;
  assert.equal(report.revision, 9);
  assert.deepEqual(report.events, []);
  assert.equal((await watch.next()).value!.revision, 11);
  assert.deepEqual(asked, ["createRequest", "progressRequest", "createRequest", "progressRequest"]);
  client.close();
});

test("an ignored progress request is repeated", async () => {
  const { cluster, client } = await rig();
  let requests = 0;
  cluster.servers[0]!.behaviour = ({ connection, streamId, message, path }) => {
    if (path.endsWith("Status")) return connection.reply(streamId, new Uint8Array(0));
    const kind = decodeWatchRequest(message, 0, message.length).requestUnion!.case;
    if (kind === "createRequest") {
      connection.headersOnly(streamId);
      connection.send(streamId, response(90, { created: true }));
      return;
    }
    // As every member does while the watch is behind, this one says nothing.
    requests += 1;
    if (requests === 3) connection.send(streamId, response(91, { watchId: -1n }));
  };
  const watch = client.watch("k", { startRevision: 3 });
  const told: (number | undefined)[] = [];
  void watch.next().then(({ value }) => told.push(value?.revision));
  client.requestWatchProgress();
  await cluster.advance(1000);
  assert.deepEqual(told, [91]);
  assert.equal(requests, 3);
  client.requestWatchProgress();
  await cluster.advance(1000);
  client.close();
  client.requestWatchProgress();
  await cluster.run();
  assert.equal(cluster.pending, 0, "a timer is left");
});

test("an interrupted replay resumes after its last event", async () => {
  const { cluster, client } = await rig();
  const asked: WatchCreateRequest[] = [];
  cluster.servers[0]!.behaviour = script(asked, [
    [response(90, { created: true }), events(5, ["a"], false, 90)],
    [response(90, { created: true }), events(6, ["b"], false, 90)],
  ]);
  const watch = client.watch("k", { startRevision: 3 });
  const told = Promise.all([watch.next(), watch.next()]);
  await cluster.advance(1000);
  assert.deepEqual(
    (await told).map(({ value }) => value?.revision),
    [5, 6],
  );
  assert.deepEqual(
    asked.slice(0, 2).map(({ startRevision }) => startRevision),
    [3, 6],
  );
  client.close();
});

test("a watch that wants a login ends when there is nothing to log in with", async () => {
  const { cluster, client } = await rig();
  const cancelReason = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";
  const refused = [response(9, { created: true, canceled: true, cancelReason })];
  const asked: WatchCreateRequest[] = [];
  cluster.servers[0]!.behaviour = script(asked, [refused, refused]);
  let code = "still waits";
  client
    .watch("k")
    .next()
    .catch((error: EtcdError) => (code = error.code));
  await cluster.advance(1000);
  assert.equal(code, "UserEmpty");
  assert.equal(asked.length, 1);
  client.close();
});

test("a limit of the proxy is no compaction, after which tools would skip revisions", async () => {
  const { cluster, client } = await rig();
  const cancelReason = "rpc error: code = ResourceExhausted desc = skein: a limit";
  const end = response(9, { canceled: true, compactRevision: 10, cancelReason });
  cluster.servers[0]!.behaviour = script([], [[response(9, { created: true }), end]]);
  const next = client.watch("k").next();
  await cluster.advance(1000);
  await assert.rejects(next, { code: "ResourceExhausted", message: "skein: a limit" });
});

test("compaction and refusals end the watch with an error", async () => {
  const { cluster, client } = await rig();
  const compacted = [
    response(9, { created: true }),
    response(0, { canceled: true, compactRevision: 7 }),
  ];
  const refused = [
    response(9, { created: true, canceled: true, cancelReason: "mvcc: watcher range is empty" }),
  ];
  const asked: WatchCreateRequest[] = [];
  cluster.servers[0]!.behaviour = script(asked, [compacted, refused]);
  const first = client.watch("k", { startRevision: 3 }).next();
  await cluster.advance(1000);
  await assert.rejects(first, (error: unknown) => {
    assert.ok(error instanceof WatchCompactedError);
    assert.equal(error.code, "Compacted");
    return error.compactRevision === 7;
  });
  const second = client.watch("k", { startRevision: 3 }).next();
  await cluster.advance(1000);
  await assert.rejects(
    second,
    (error: EtcdError) => error.message === "mvcc: watcher range is empty",
  );
  assert.equal(asked.length, 2);
  client.close();
});
