/**
 * Reads locks, elections and semaphores from their keys. Each waiter has a key that ends in the id
 * of its own lease, and the oldest keys are the holders.
 *
 *   NAME/LEASE                                  a lock without a value, an election with one
 *   NAME/permit-LEASE                           a semaphore; the value is the number of permits
 *   NAME/read/rw-LEASE, NAME/write/rw-LEASE     a read-write lock
 *
 * Invariant: where the keys allow two readings, the kind or the number of holders is unknown.
 */
import type { ByteString } from "./bytes.ts";

export interface WaiterKey {
  readonly key: ByteString;
  readonly value: ByteString;
  readonly createRevision: number;
  /** Decimal. */
  readonly lease: string | null;
}

export interface WaitQueue {
  /** The name, with a slash at its end. */
  readonly folder: ByteString;
  readonly kind: "Lock" | "Election" | "Semaphore" | "Read-write lock" | "Unknown";
  /** Oldest first. */
  readonly waiters: readonly WaiterKey[];
  /** How many of the first waiters may proceed; null if the keys do not show it. */
  readonly holders: number | null;
}

/** The number of all keys below a folder, if that is known. */
type CountBelow = (folder: ByteString) => number | undefined;

const NAME_END = /\/(permit-|read\/rw-|write\/rw-|)(-?[1-9a-f][\da-f]{0,18})$/;

/** The end of the name, if it could be the id of a lease. */
export function leaseInName(key: ByteString): string | undefined {
  return NAME_END.exec(key)?.[2];
}

/** The ways in which clients write a lease id into a name: in hex, or in decimal. */
export function spellingsOf(lease: string): [hex: string, decimal: string] {
  return [BigInt(lease).toString(16), lease];
}

export function isWaiter({ key, lease }: WaiterKey): boolean {
  return lease !== null && spellingsOf(lease).includes(leaseInName(key) ?? "");
}

function markOf({ key }: WaiterKey): string {
  return NAME_END.exec(key)![1]!;
}

export function isWriter(waiter: WaiterKey): boolean {
  return markOf(waiter) === "write/rw-";
}

/** Whether a read-write lock without marks could have these keys, and other holders than a lock. */
function mayBeShared(folder: ByteString, waiters: number, countBelow: CountBelow): boolean {
  const [, name, side] = /^(.*\/)(read|write)\/$/s.exec(folder) ?? [];
  if (side === "write") return countBelow(`${name}read/`) !== 0;
  return side === "read" && (waiters > 1 || countBelow(`${name}write/`) !== 0);
}

function interpret(
  folder: ByteString,
  waiters: readonly WaiterKey[],
  countBelow: CountBelow,
): Pick<WaitQueue, "kind" | "holders"> {
  const unknown = { kind: "Unknown", holders: null } as const;
  const { value } = waiters[0]!;
  const hasOneValue = waiters.every((each) => each.value === value);
  const hasOneNumber = hasOneValue && /^[1-9]\d*$/.test(value);
  if (waiters.every((each) => markOf(each) === "permit-")) {
    return { kind: "Semaphore", holders: hasOneNumber ? Number(value) : null };
  }
  if (waiters.every((each) => markOf(each).endsWith("rw-"))) {
    const writer = waiters.findIndex(isWriter);
    return { kind: "Read-write lock", holders: writer < 0 ? waiters.length : Math.max(1, writer) };
  }
  // Registries and elections of other libraries both use decimal ids.
  if (waiters.some(({ key, lease }) => key !== folder + spellingsOf(lease!)[0])) return unknown;
  // Barriers look like this, and so do semaphores and read-write locks without marks.
  if (hasOneNumber || mayBeShared(folder, waiters.length, countBelow)) return unknown;
  if (hasOneValue && value === "") return { kind: "Lock", holders: 1 };
  return waiters.every((each) => each.value !== "") ? { kind: "Election", holders: 1 } : unknown;
}

/**
 * Groups keys that pass `isWaiter`, sorted by name. A waiter waits for every older key in its
 * folder, also for those of a nested name: `jobs` waits for `jobs/nightly`.
 */
export function waitQueues(kvs: readonly WaiterKey[], countBelow: CountBelow): WaitQueue[] {
  const oldestFirst = kvs.toSorted((a, b) => a.createRevision - b.createRevision);
  const groups = [...Map.groupBy(oldestFirst, ({ key }) => key.replace(NAME_END, "/"))];
  groups.sort(([a], [b]) => (a < b ? -1 : 1));
  return groups.map(([folder, waiters], at) => {
    const { kind, holders } = interpret(folder, waiters, countBelow);
    let end = at + 1;
    while (groups[end]?.[0].startsWith(folder)) end++;
    const nested = groups.slice(at + 1, end).flatMap(([, keys]) => keys);
    if (holders === null || countBelow(folder) !== waiters.length + nested.length)
      return { folder, waiters, kind, holders: null };
    const last = waiters.slice(0, holders).at(-1)!;
    const isBehind = nested.some((each) => each.createRevision < last.createRevision);
    const holdersIfBehind = kind === "Lock" || kind === "Election" ? 0 : null;
    return { folder, waiters, kind, holders: isBehind ? holdersIfBehind : holders };
  });
}
