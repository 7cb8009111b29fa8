/** Streams of several watchers, with and without prev_kv and fragments. */
import { EtcdError, GrpcCode, ops, prefixEnd } from "../../../src/client/index.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { ALL_KEYS, type Caller, type Operation } from "./caller.ts";
import { changeOf, expectSame, type Pair } from "./history.ts";
import { VALUE_BYTES_MAX } from "./values.ts";
import type { World } from "./world.ts";

/** A stream reads this many revisions, which are about 2 MB of values. */
const REVISIONS = 15;

/** What one watcher has asked for, and the first revision that it has not received. */
export interface Watcher {
  readonly prefix: string;
  readonly prevKv: boolean;
  next: number;
}

/** A watch event, as any client returns it. */
export interface PairEvent {
  readonly kv: Pair | undefined;
  readonly prevKv: Pair | undefined;
}

/** Checks that `events` are the next whole revisions for `watcher`, and advances it. */
export function checkEvents(world: World, watcher: Watcher, events: readonly PairEvent[]): void {
  if (events.length === 0) return;
  const { history } = world;
  const { prefix, next } = watcher;
  const found = events.map(({ kv }) => changeOf(kv!));
  const last = found.at(-1)!.revision;
  history.when(last, () => {
    expectSame(`watch of ${prefix} from ${next}`, found, history.between(prefix, next, last));
  });
  watcher.next = last + 1;
  if (!watcher.prevKv) return;
  for (const [at, { key, revision }] of found.entries()) {
    const { prevKv } = events[at]!;
    // A compaction may have removed the previous value.
    if (prevKv === undefined && revision <= world.compacted) continue;
    const pairs = prevKv === undefined ? [] : [prevKv];
    history.expectState("prev_kv of an event", key, revision - 1, pairs);
    world.tally.count("event with prev_kv", pairs.length);
  }
}

function creationOf({ prefix, prevKv, next }: Watcher, id: number, fragment: boolean): Uint8Array {
  const value = pb.createWatchCreateRequest();
  value.key = Buffer.from(prefix);
  value.rangeEnd = prefixEnd(value.key);
  value.startRevision = next;
  value.prevKv = prevKv;
  value.fragment = fragment;
  value.watchId = BigInt(id);
  return pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
}

/** Watches from revision `start`, or from now for 0. The stream ends while events still arrive. */
async function watch(caller: Caller, start: number, stalledRevisions = 0): Promise<void> {
  const { world, prng } = caller;
  const watchers = [ALL_KEYS, caller.directory(), caller.directory()].map((prefix) => {
    return { prefix, prevKv: prng.chance(0.6), next: start, events: [] as PairEvent[] };
  });
  const requests = watchers.map((watcher, at) => creationOf(watcher, at + 1, prng.chance(0.7)));
  const last = (start || world.history.revision) + REVISIONS + stalledRevisions;
  for await (const message of caller.watchStream(requests)) {
    const response = pb.decodeWatchResponse(message, 0, message.length);
    if (response.canceled) throw new EtcdError(GrpcCode.canceled, "the member ended a watch");
    const watcher = watchers[Number(response.watchId) - 1]!;
    if (response.created) watcher.next ||= response.header!.revision + 1;
    if (response.created && watcher === watchers[0]) await world.stall(stalledRevisions);
    watcher.events.push(...response.events);
    if (response.fragment) world.tally.count("watch fragment");
    else checkEvents(world, watcher, watcher.events.splice(0));
    if (!response.created && watchers[0]!.next > last) return;
  }
}

/** Writes and watches a revision whose events exceed a fragment. Random writes seldom make one. */
export async function watchFragments(caller: Caller): Promise<void> {
  const { world, client } = caller;
  const prefix = caller.directory();
  const keys = [`${prefix}0`, `${prefix}1`];
  await client.kv.put(keys[0]!, caller.valueOfLength(keys[0]!, VALUE_BYTES_MAX));
  const success = keys.map((key) => ops.put(key, caller.valueOfLength(key, VALUE_BYTES_MAX / 2)));
  const { header } = await client.kv.runTxn({ success });
  const watcher = { prefix, prevKv: true, next: header.revision };
  const events: PairEvent[] = [];
  for await (const message of caller.watchStream([creationOf(watcher, 1, true)])) {
    const response = pb.decodeWatchResponse(message, 0, message.length);
    events.push(...response.events);
    if (response.fragment) world.tally.count("watch fragment");
    else if (!response.created) return checkEvents(world, watcher, events);
  }
}

/** A recent revision that is not compacted. */
export function recentRevision({ compacted, history }: World): number {
  return Math.max(compacted + 1, history.revision - REVISIONS);
}

/** By the name under which they are counted. */
export const WATCHES: Readonly<Record<string, Operation>> = {
  "live watch": (caller) => watch(caller, 0),
  "watch that catches up": (caller) => watch(caller, recentRevision(caller.world)),
  "stalled watch": (caller) => watch(caller, 0, REVISIONS),
};
