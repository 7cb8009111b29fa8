import { Prng } from "../../../src/base/prng.ts";
import { StartError } from "../../../src/replica/start-error.ts";
import { DamagedStoreError } from "../../../src/state/mvcc/store/restore.ts";
import { encodeLeaseGrantRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { BoltError, unlessDamaged } from "../../../src/storage/bolt/pages/error.ts";
import { BoltReader } from "../../../src/storage/bolt/tree/reader.ts";
import { lastMain } from "../../../src/storage/restore/last-revision.ts";
import { SchemaError } from "../../../src/storage/schema/error.ts";
import { WalError } from "../../../src/storage/wal/wal.ts";
import { DB_PATH } from "../crash/bbolt.ts";
import { Ledger } from "../crash/ledger.ts";
import {
  crashNow,
  Life,
  type LifeOptions,
  newWorld,
  type Shape,
  type World,
} from "../crash/life.ts";
import { lackOf } from "./explanation.ts";
import { copyOfSpan, newSpan } from "../../../src/base/span.ts";
import type { KvStore } from "../../../src/state/mvcc/store/store.ts";

/** Directory of the member's log. */
export const WAL_DIR = "data/member/wal";

/** The errors with which a start may be refused. */
const TYPED = [BoltError, DamagedStoreError, SchemaError, StartError, WalError];
/** Small enough for several log segments and snapshots; none of them is removed. */
const SHAPE: Shape = { snapshotCount: 25, walSegmentBytes: 4096, filesMax: 0, clients: 3 };
const OPTIONS: LifeOptions = { shape: SHAPE };
/**
 * Number of answers before the database is committed, and of those after that, which are only in
 * the log.
 */
const COMMITTED = 45;
const BEHIND = 15;
/** Upper limit for values, in bytes. Small, so that a full run ends within an hour. */
const VALUE_BYTES_MAX = 80;
/** Time in ms in which a commit surely happens. */
const COMMIT_MS = 1000;
/** Leases, so that a bucket other than `key` has several entries. None of them expires. */
const LEASES = { count: 3, ttl: 86_400 } as const;

/** A small data directory to damage, with what it contains. */
export interface Target {
  readonly disk: VirtualDisk;
  readonly ledger: Ledger;
  /** The newest revision, and the newest one that is in the database. */
  readonly revision: number;
  readonly committedRevision: number;
}

/** The result of starting a member on a damaged directory. */
export type Outcome =
  /** All data is right. */
  | { readonly kind: "whole" }
  /** The start reports the damage. Some reads fail, and all other data is right. */
  | { readonly kind: "reported" }
  /** The newest entries of the log are lost; everything else is right. */
  | { readonly kind: "shorter"; readonly revision: number }
  /** The start is refused with one of the errors in `TYPED`. */
  | { readonly kind: "refused"; readonly message: string }
  /** The same, but the operator is not told where the damage is or what to do. */
  | { readonly kind: "unexplained"; readonly message: string }
  /** Wrong data is served, or the damage is only reported after the start. */
  | { readonly kind: "wrong"; readonly message: string }
  /**
   * Wrong data is served because a branch or the header of a bucket now names a free page, which is
   * still a sound one of an earlier commit. The file does not say which pages are free.
   */
  | { readonly kind: "stale"; readonly message: string }
  /** An error that is not in `TYPED`, such as a failed assert, is thrown or stops the member. */
  | { readonly kind: "crashed"; readonly message: string };

/** Runs a member and kills it when some of its writes are only in the log. */
export function makeTarget(seed: number, largeChance = 0): Target {
  const prng = new Prng(seed);
  const world = newWorld(prng.uint32(), () => {});
  const life = new Life(world, new Ledger(), prng.uint32(), { shape: { ...SHAPE, largeChance } });
  life.verify();
  life.load(prng, COMMITTED, { valueBytesMax: VALUE_BYTES_MAX });
  grantLeases(life);
  world.clock.runFor(COMMIT_MS);
  if (life.member.replica.lessor.size !== LEASES.count) throw new Error("leases are missing");
  const committedRevision = life.member.replica.store.currentRevision;
  // Without compactions: one could get lost together with the damaged entries, and the expected
  // data would be different.
  life.load(prng, BEHIND, { compact: false, valueBytesMax: VALUE_BYTES_MAX });
  const disk = life.world.disk.crash("kill");
  life.member.die();
  const reader = new BoltReader(disk, disk.openSync(DB_PATH, {}), DB_PATH);
  const inFile = lastMain(reader);
  // A second start shows which of the requests in flight have taken effect.
  const clock = new VirtualClock();
  const copy = { clock, disk: disk.fork("kill", { clock, seed: 1 }) };
  const again = new Life(copy, life.ledger, 1, OPTIONS);
  again.verify();
  const revision = again.member.replica.store.currentRevision;
  if (again.isOver) throw new Error(again.problems.join("; "));
  again.member.die();
  if (inFile < committedRevision || inFile >= revision) {
    throw new Error(`the file ends at ${inFile}, of ${committedRevision} and ${revision}`);
  }
  return { disk, ledger: again.ledger, revision, committedRevision: inFile };
}

function grantLeases({ member }: Life): void {
  for (let id = 1n; id <= LEASES.count; id += 1n) {
    const request = encodeLeaseGrantRequestToBytes({ id, ttl: LEASES.ttl });
    member.call("Lease/LeaseGrant", request, () => {});
  }
}

/** A copy of the target's disk, to be damaged. */
export function copyOf({ disk }: Target): World {
  const clock = new VirtualClock();
  return { clock, disk: disk.fork("kill", { clock, seed: 1 }) };
}

/**
 * Starts a member on a damaged copy and compares what it serves with the ledger. A refusal has to
 * name `damaged`, the path of the database or of the log. A member may start with reported damage
 * only if `undoDamage` is given, and must then prove whole without another start.
 */
export function tryStart(
  world: World,
  target: Target,
  damaged: string,
  undoDamage?: () => void,
): Outcome {
  const { ledger, revision, committedRevision } = target;
  let life: Life;
  try {
    life = new Life(world, ledger.clone(), 1, OPTIONS);
  } catch (error) {
    return refusal(error, damaged);
  }
  const { store } = life.member.replica;
  const isReported = undoDamage !== undefined && store.hasDamage;
  let found = 0;
  try {
    if (isReported && !readsRightOrFails(store, undoDamage)) {
      return { kind: "wrong", message: "a damaged value was served" };
    }
    life.verify(committedRevision);
    found = life.member.replica.store.currentRevision;
    if (!life.isOver) goOn(life);
  } catch (error) {
    return isTyped(error) ? { kind: "wrong", message: `served with ${error}` } : crashed(error);
  } finally {
    life.member.die();
  }
  if (life.fatal !== null && !isTyped(life.fatal)) return crashed(life.fatal);
  if (life.isOver) return { kind: "wrong", message: life.problems.join("; ") };
  if (found !== revision) return { kind: "shorter", revision: found };
  return { kind: isReported ? "reported" : "whole" };
}

/** True if each change that can be read is the same before and after `undoDamage`. */
function readsRightOrFails(store: KvStore, undoDamage: () => void): boolean {
  const read = ({ main, sub }: { main: number; sub: number }): string => {
    const span = newSpan();
    store.readChange(main, sub, span);
    return Buffer.from(copyOfSpan(span)).toString("hex");
  };
  const changes = [];
  // With a limit of 0 bytes, the cursor reads no value of a long leaf.
  for (const cursor = store.newChangeCursor(); cursor.next(0);) {
    changes.push({ main: cursor.main, sub: cursor.sub, value: unlessDamaged(() => read(cursor)) });
  }
  undoDamage();
  return changes.every((change) => change.value === "damaged" || change.value === read(change));
}

function isTyped(error: unknown): error is Error {
  return TYPED.some((type) => error instanceof type);
}

/** With the stack, as such an error does not say by itself what it is about. */
function crashed(error: unknown): Outcome {
  return { kind: "crashed", message: (error as Error).stack ?? String(error) };
}

function refusal(error: unknown, damaged: string): Outcome {
  if (!isTyped(error)) return crashed(error);
  const message = String(error);
  const lack = lackOf(error, damaged);
  if (lack === null) return { kind: "refused", message };
  return { kind: "unexplained", message: `refused without ${lack}: ${message}` };
}

/** Writes once more and starts again: the new write must not get lost behind the damage. */
function goOn(life: Life): void {
  life.load(new Prng(1), 1, { compact: false });
  const { disk } = life.world;
  life.member.die();
  const next = new Life(crashNow(disk, { mode: "kill", seed: 1 }), life.ledger, 2, OPTIONS);
  next.verify();
  next.member.die();
  life.fatal ??= next.fatal;
  life.problems.push(...next.problems.map((problem) => `at the next start: ${problem}`));
}

/** Reads a whole file. */
export function bytesOf(disk: VirtualDisk, path: string): Uint8Array {
  const file = disk.openSync(path, {});
  const bytes = new Uint8Array(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  return bytes;
}

/** Cuts a file to this length. */
export function truncate(disk: VirtualDisk, path: string, lengthBytes: number): void {
  const file = disk.openSync(path, { write: true });
  disk.truncateSync(file, lengthBytes);
  disk.syncSync(file);
  disk.closeSync(file);
}
