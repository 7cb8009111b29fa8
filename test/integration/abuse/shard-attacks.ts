// The attacks that only a sharded cluster gets, and its legitimate client.
import assert from "node:assert/strict";
import {
  type Attack,
  COMPARE,
  grpc,
  LIST,
  methodOf,
  nest,
  rangeOp,
  SORTED_LIST,
} from "./attacks.ts";
import type { Fixture } from "./fixture.ts";
import { field, repeat } from "./requests.ts";

/** A lease with keys that the read-only user may read. Their names have 1 MB in all. */
const LEASE = 2;
const LEASE_KEYS = 5000;

/** Creates the keys of the lease, and two large values. */
export async function fillShards(fixture: Fixture): Promise<void> {
  await fixture.asRoot("LeaseGrant", { ID: LEASE, TTL: 86_400 });
  for (let from = 0; from < LEASE_KEYS; from += 125) {
    const success = Array.from({ length: 125 }, (_, at) => ({
      request_put: { key: btoa(`a/leased/${from + at}`.padEnd(200)), lease: LEASE },
    }));
    await fixture.asRoot("Txn", { success });
  }
  await fixture.asRoot("Put", { key: btoa("a/medium"), value: btoa("v".repeat(60_000)) });
  await fixture.asRoot("Put", { key: btoa("a/large"), value: btoa("v".repeat(1_000_000)) });
}

/**
 * Root makes the calls that need all groups: a long read, a commit and a revocation. The read times
 * out if a replica runs the long reads of all clients in one queue.
 */
export async function probeShards(fixture: Fixture): Promise<void> {
  const sorted = { key: btoa("a/"), range_end: btoa("a0"), limit: 1, sort_order: "DESCEND" };
  assert.equal((await fixture.asRoot("Range", sorted))["kvs"]!.length, 1);
  const { ID } = await fixture.asRoot("LeaseGrant", { TTL: 600 });
  const success = Array.from({ length: 16 }, (_, at) => ({
    request_put: { key: btoa(`b/${at}`), lease: ID },
  }));
  await fixture.asRoot("Txn", { success });
  await fixture.asRoot("DeleteRange", { key: btoa("b/1"), range_end: btoa("b/2"), prev_kv: true });
  assert.equal((await fixture.asRoot("Range", { key: btoa("b/0") }))["count"], "1");
  await fixture.asRoot("LeaseRevoke", { ID });
}

const TXN = methodOf("etcdserverpb.KV/Txn");
const RANGE = methodOf("etcdserverpb.KV/Range");
const WATCH = methodOf("etcdserverpb.Watch/Watch");
const COUNT = Buffer.concat([LIST, Buffer.of(0x48, 1)]);
const FIRST_BY_VALUE = Buffer.concat([SORTED_LIST, Buffer.of(0x18, 1)]);
/** The second field asks LeaseTimeToLive for the keys. */
const OF_LEASE = Buffer.of(0x08, LEASE, 0x10, 1);
const get = (key: string): Buffer => field(1, Buffer.from(key));

const putOp = (key: string): Buffer => field(2, field(2, get(key)));
const OWN_RANGE = Buffer.concat([get("w/a"), field(2, Buffer.from("w/b"))]);
/** Transactions that a group cannot carry out side by side. */
const SERIAL_WRITES = {
  "puts to all groups": Array.from({ length: 16 }, (_, at) => putOp(`w/${at}`)),
  "deletions of a range": [putOp("w/0"), field(2, field(3, OWN_RANGE))],
  "puts with a range": [putOp("w/0"), rangeOp(OWN_RANGE)],
  "compares of one key": [
    field(1, field(3, Buffer.from("w/0"))),
    putOp("w/0"),
    field(3, field(2, get("w/0"))),
  ],
};

export const SHARD_ATTACKS: readonly Attack[] = [
  ...Object.entries(SERIAL_WRITES).map(([name, fields]): Attack => ({
    name: `shards: ${name}`,
    needs: "gRPC",
    callers: ["writer"],
    run: (attacker) => attacker.hold(TXN, 20, 1000, Buffer.concat(fields)),
  })),
  grpc("shards: counts", (a) => a.hold(TXN, 20, 30, repeat(128, rangeOp(COUNT)))),
  grpc("shards: compares", (a) => a.hold(TXN, 20, 30, repeat(128, COMPARE))),
  grpc("shards: one long transaction", (a) => a.call(TXN, 1, [nest(60, repeat(60, COMPARE))])),
  grpc("shards: one large transaction", (a) => a.hold(TXN, 1, 1, repeat(128, rangeOp(LIST)))),
  grpc("shards: sorts with a limit", (a) => a.hold(RANGE, 10, 500, FIRST_BY_VALUE)),
  grpc("shards: medium values", (a) => a.hold(RANGE, 20, 3000, get("a/medium"))),
  grpc("shards: large values", (a) => a.hold(RANGE, 20, 3000, get("a/large"))),
  ...(["LeaseTimeToLive", "LeaseKeepAlive", "LeaseRevoke"] as const).map((name) =>
    grpc(`shards: ${name} of a lease with keys`, (a) =>
      a.hold(methodOf(`etcdserverpb.Lease/${name}`), 20, 3000, OF_LEASE),
    ),
  ),
  grpc("shards: leaders of different elections", (a) => {
    const names = Array.from({ length: 20_000 }, (_, at) => get(`a/${at}`));
    return a.call(methodOf("v3electionpb.Election/Leader"), 1, names);
  }),
  grpc("shards: largest responses", async (attacker) => {
    const wire = await attacker.wire();
    for (const megabytes of [200, 100, 60, 60]) {
      const txn = nest(megabytes / 20, repeat(20, rangeOp(get("a/large"))));
      await wire.call(`/${TXN.path}`, txn, { token: attacker.token });
    }
  }),
  grpc("shards: watches of different keys", async (attacker) => {
    const wire = await attacker.wire();
    let left = 100_000;
    await new Promise((onEnd) => {
      const onMessage = (): void => {
        if (--left === 0) onEnd(null);
      };
      const handler = { onMessage, onEnd, wantsMore: () => true };
      const stream = wire.open(`/${WATCH.path}`, handler, attacker.token);
      for (let at = left; at > 0; at--) stream.send(field(1, get(`a/${at}`.padEnd(600))));
    });
  }),
];
