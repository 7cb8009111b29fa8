/** Compares a database, or the keys that a server lists, with the true history. */
import { inspect, isDeepStrictEqual } from "node:util";
import { latin1Text } from "../../../src/base/testing/bytes.ts";
import { decodeLease } from "../../../src/proto/gen/leasepb.ts";
import { decodeKeyValue, type KeyValue } from "../../../src/proto/gen/mvccpb.ts";
import { numberOf, readBuckets } from "./formats.ts";
import { type Change, type History, liveAt, type State } from "./history.ts";
import { storedUsers } from "./users.ts";

/** The length of a change's key in the database. That of a deletion has one more byte. */
const REVISION_KEY_BYTES = 17;

/** The contents of a database. */
export interface Store extends State {
  readonly changes: readonly Change[];
}

/** Reads a database or a snapshot. @throws Error if it is malformed. */
export function readStore(file: Buffer): Store {
  const buckets = readBuckets(file);
  const changes = buckets.get("key")!.pairs.map(([id, value]): Change => {
    const kv = decodeKeyValue(value, 0, value.length);
    return {
      revision: Number(id.readBigUInt64BE(0)),
      sub: Number(id.readBigUInt64BE(9)),
      key: latin1Text(kv.key),
      kv: id.length > REVISION_KEY_BYTES ? null : kv,
    };
  });
  const marks = ["scheduledCompactRev", "finishedCompactRev"];
  const compacted = Math.max(...marks.map((mark) => numberOf(buckets.get("meta"), mark)));
  const leases = new Map<bigint, number>();
  for (const [, value] of buckets.get("lease")?.pairs ?? []) {
    const { id, ttl } = decodeLease(value, 0, value.length);
    leases.set(id, ttl);
  }
  const revision = Math.max(1, compacted, changes.at(-1)?.revision ?? 0);
  // A restore with a bump adds a change without a key, which no client can read.
  const keyed = changes.filter(({ key }) => key !== "");
  return { changes: keyed, revision, compacted, leases, users: storedUsers(buckets) };
}

/**
 * The first difference between `store` and the true state at a log index; null if there is none.
 * The store may be compacted at any revision. Every read from that revision on must be right.
 */
export function differenceAt(history: History, index: number, store: Store): string | null {
  const truth = history.states[index];
  if (truth === undefined) return `the log never had entry ${index}`;
  for (const part of ["revision", "leases", "users"] as const) {
    if (isDeepStrictEqual(store[part], truth[part])) continue;
    const found = inspect(store[part], { depth: 4 });
    const expected = inspect(truth[part], { depth: 4 });
    return `${part}: ${found} instead of ${expected}`;
  }
  const readable = (changes: readonly Change[]): Change[] => [
    ...[...liveAt(changes, store.compacted).values()].sort(byRevision),
    ...changes.filter(({ revision }) => revision > store.compacted && revision <= truth.revision),
  ];
  const found = readable(store.changes);
  const expected = readable(history.changes);
  for (let at = 0; at < Math.max(found.length, expected.length); at++) {
    const is = describe(found[at]);
    const shouldBe = describe(expected[at]);
    if (is !== shouldBe) return `${is} instead of ${shouldBe}`;
    if (!isSameValue(found[at]!.kv, expected[at]!.kv)) return `${is} has other contents`;
  }
  return null;
}

/** True if `kvs` are exactly the keys and values that the store had at `revision`. */
export function isTrueList(history: History, revision: number, kvs: readonly KeyValue[]): boolean {
  const live = liveAt(history.changes, revision);
  const isTrue = (kv: KeyValue): boolean =>
    isSameValue(kv, live.get(latin1Text(kv.key))?.kv ?? null);
  return kvs.length === live.size && kvs.every(isTrue);
}

function byRevision(a: Change, b: Change): number {
  return a.revision - b.revision || a.sub - b.sub;
}

function describe(change: Change | undefined): string {
  if (change === undefined) return "nothing";
  const { kv, key, revision, sub } = change;
  return `the ${kv === null ? "deletion" : "put"} of ${key} at ${revision}.${sub}`;
}

function isSameValue(a: KeyValue | null, b: KeyValue | null): boolean {
  if (a === null || b === null) return a === b;
  const fields = ["createRevision", "modRevision", "version", "lease"] as const;
  return fields.every((field) => a[field] === b[field]) && Buffer.compare(a.value, b.value) === 0;
}
