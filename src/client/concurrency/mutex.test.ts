import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createLeaseGrantResponse,
  createLeaseKeepAliveResponse,
  createPutResponse,
  createRangeResponse,
  createTxnResponse,
  createWatchResponse,
  decodeRangeRequest,
  decodeTxnRequest,
  encodeLeaseGrantResponseToBytes,
  encodeLeaseKeepAliveResponseToBytes,
  encodeRangeResponseToBytes,
  encodeTxnResponseToBytes,
  encodeWatchResponseToBytes,
  type RangeResponse,
  type ResponseOp,
  type TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { createKeyValue } from "../../proto/gen/mvccpb.ts";
import { type Client, Mutex, Session } from "../index.ts";
import type { FakeCluster, SeenCall } from "../testing/fake-cluster.ts";
import { answer, outcome, rig, silent } from "../testing/rig.ts";

/** Longer than a member thinks about anything. */
const PATIENCE_MS = 30_000;
/** That created every key. */
const REVISION = 5;

function found(key: Uint8Array): RangeResponse {
  const kvs = [{ ...createKeyValue(), key, createRevision: REVISION }];
  return { ...createRangeResponse(), kvs };
}

/** A member where every lock is free, and every key the first one, unless `first` says else. */
function serve(call: SeenCall, first = found): void {
  const { connection, streamId, path, message } = call;
  const method = path.split("/").at(-1);
  if (method === "LeaseGrant") {
    const granted = { ...createLeaseGrantResponse(), id: 7n, ttl: 60 };
    connection.reply(streamId, encodeLeaseGrantResponseToBytes(granted));
  } else if (method === "LeaseKeepAlive") {
    const kept = { ...createLeaseKeepAliveResponse(), id: 7n, ttl: 60 };
    connection.reply(streamId, encodeLeaseKeepAliveResponseToBytes(kept));
  } else if (method === "Range") {
    const { key } = decodeRangeRequest(message, 0, message.length);
    connection.reply(streamId, encodeRangeResponseToBytes(found(key)));
  } else if (method === "Txn") {
    const { success } = decodeTxnRequest(message, 0, message.length);
    const responses = success.map(({ request }): ResponseOp => {
      if (request?.case !== "requestRange") {
        return { response: { case: "responsePut", value: createPutResponse() } };
      }
      const { key, rangeEnd } = request.value;
      const value = rangeEnd.length === 0 ? found(key) : first(key);
      return { response: { case: "responseRange", value } };
    });
    const done = { ...createTxnResponse(), succeeded: true, responses };
    connection.reply(streamId, encodeTxnResponseToBytes(done));
  } else answer(call);
}

async function open(members: number): Promise<{
  cluster: FakeCluster;
  client: Client;
  session: Session;
}> {
  const { cluster, client } = await rig(members);
  for (const member of cluster.servers) member.behaviour = serve;
  const opening = Session.open(client);
  await cluster.run();
  return { cluster, client, session: await opening };
}

/** Counts guarded deletions. Without its guard, a late one would delete a later attempt's key. */
function removals({ seen }: FakeCluster): number {
  const transactions = seen
    .filter(({ path }) => path.endsWith("/Txn"))
    .map(({ message }) => decodeTxnRequest(message, 0, message.length));
  const isRemoval = ({ compare: [guard], success: [op] }: TxnRequest): boolean =>
    op?.request?.case === "requestDeleteRange" &&
    guard?.targetUnion?.case === "createRevision" &&
    guard.targetUnion.value === REVISION;
  return transactions.filter(isRemoval).length;
}

test("a member that takes calls and answers none holds up no lock", async () => {
  const { cluster, client, session } = await open(2);
  // Whichever is asked first.
  for (const hanging of cluster.servers) {
    hanging.behaviour = silent;
    const locking = new Mutex(session, "m").lock();
    const locked = outcome(locking);
    await cluster.advance(PATIENCE_MS);
    assert.equal(locked.state, "done");
    const unlocked = outcome((await locking).unlock());
    await cluster.advance(PATIENCE_MS);
    assert.equal(unlocked.state, "done");
    hanging.behaviour = serve;
  }
  client.close();
});

test("a session can be closed while a member hangs", async () => {
  for (const hanging of [0, 1]) {
    const { cluster, client, session } = await open(2);
    cluster.servers[hanging]!.behaviour = silent;
    const closed = outcome(session.close());
    await cluster.advance(PATIENCE_MS);
    assert.equal(closed.state, "done");
    client.close();
  }
  const { cluster, client, session } = await open(2);
  for (const member of cluster.servers) member.behaviour = silent;
  const closed = outcome(session.close());
  await cluster.advance(59_000);
  assert.equal(closed.state, undefined);
  // Its lease is over by then.
  await cluster.advance(1000);
  assert.equal(closed.state, "DeadlineExceeded: context deadline exceeded");
  client.close();
});

test("a temporarily overloaded member does not block a lock", async () => {
  const { cluster, client, session } = await open(1);
  const [member] = cluster.servers;
  const refuse = ({ connection, streamId }: SeenCall): void =>
    connection.fail(streamId, 2, "etcdserver: too many requests");
  member!.behaviour = silent;
  const givenUp = outcome(new Mutex(session, "m").lock({ timeoutMs: 100 }));
  await cluster.advance(50);
  const { connection, streamId } = cluster.seen.at(-1)!;
  member!.behaviour = refuse;
  await cluster.advance(1000);
  assert.equal(givenUp.state, "DeadlineExceeded: context deadline exceeded");
  serve({ ...cluster.seen.at(-1)!, connection, streamId });
  await cluster.advance(1000);
  assert.equal(removals(cluster), 0);
  member!.behaviour = serve;
  await cluster.advance(1000);
  assert.equal(removals(cluster), 1);
  const locking = new Mutex(session, "m").lock();
  await cluster.run();
  member!.behaviour = refuse;
  const unlocked = outcome((await locking).unlock());
  await cluster.advance(1000);
  assert.equal(unlocked.state, undefined);
  member!.behaviour = serve;
  await cluster.advance(1000);
  assert.equal(unlocked.state, "done");
  client.close();
});

test("a hung member does not block the next waiter", async () => {
  const { cluster, client, session } = await open(2);
  const other = { ...createKeyValue(), key: Buffer.from("m/1"), createRevision: REVISION - 1 };
  let isFree = false;
  let watches = 0;
  const first = (key: Uint8Array): RangeResponse =>
    isFree ? { ...createRangeResponse(), kvs: [] } : { ...found(key), kvs: [other] };
  const watch = ({ connection, streamId }: SeenCall): void => {
    watches += 1;
    connection.headersOnly(streamId);
    const gone = { type: 1, kv: { ...other, modRevision: REVISION + 1 }, prevKv: undefined };
    for (const changes of [{ created: true }, ...(isFree ? [{ events: [gone] }] : [])]) {
      const response = { ...createWatchResponse(), ...changes };
      connection.send(streamId, encodeWatchResponseToBytes(response));
    }
  };
  for (const member of cluster.servers) {
    member.behaviour = (call) => (call.path.endsWith("/Watch") ? watch(call) : serve(call, first));
  }
  const locked = outcome(new Mutex(session, "m").lock());
  await cluster.advance(1000);
  assert.equal(locked.state, undefined);
  assert.equal(watches, 1);
  // The member that has the watch sends no event.
  isFree = true;
  await cluster.advance(PATIENCE_MS);
  assert.equal(locked.state, "done");
  client.close();
});
