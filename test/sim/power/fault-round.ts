import { Prng } from "../../../src/base/prng.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { DiskError } from "../../../src/platform/disk.ts";
import {
  createPutRequest,
  decodePutResponse,
  encodePutRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { StartError } from "../../../src/replica/start-error.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { type CrashMode, VirtualDisk } from "../../../src/sim/world/disk.ts";
import type { Fault } from "../../../src/sim/world/faults.ts";
import { BoltError } from "../../../src/storage/bolt/pages/error.ts";
import { WalError } from "../../../src/storage/wal/wal.ts";
import { History, shownByStore, type Write } from "../history.ts";
import { SimMember } from "../sim-member.ts";

const READY_LIMIT_MS = 60_000;
const KEYS = 20;
const CLIENTS = 8;
/** Size of a log segment in bytes. Small, so that a run fills several. */
const SEGMENT_BYTES = 4096;
const VALUE_BYTES = 200;
/** Number of entries between two snapshots. Small, so that each life takes some. */
const SNAPSHOT_COUNT = 15;
/** Number of lives with the fault, before the disk works again. */
const LIVES = 3;

/** Which disk operation fails in a run, and how processes end. */
export interface FaultRound {
  readonly seed: number;
  readonly fault: Fault;
  /** How each process ends. */
  readonly mode: CrashMode;
  readonly acks: number;
  /**
   * Number of steps of the world between the request to close and the kill; infinity waits for the
   * end.
   */
  readonly closeSteps: number;
}

/** The result of a round. */
export interface FaultResult {
  readonly problems: readonly string[];
  readonly acknowledged: number;
  /** Number of lives that the fault ended, including starts that failed. */
  readonly hits: number;
}

interface Life {
  readonly clock: VirtualClock;
  readonly history: History;
  readonly prng: Prng;
  readonly problems: string[];
}

/**
 * Starts a member several times, lets it work and closes it, while a disk operation fails; then
 * once more with a working disk. Everything that was acknowledged must be there and nothing that
 * was never written, and each close must end if it has the time.
 */
export function runFaultRound(round: FaultRound): FaultResult {
  const prng = new Prng(round.seed);
  const clock = new VirtualClock();
  const life: Life = { clock, prng, history: new History(), problems: [] };
  let disk = new VirtualDisk({ clock, seed: prng.uint32(), latencyMs: { min: 0.05, max: 2 } });
  disk.faults.add(round.fault);
  let hits = 0;
  for (let at = 0; at <= LIVES; at += 1) {
    const isWhole = at === LIVES;
    if (isWhole) disk.faults.clear();
    // The wall clock goes back an hour between two lives: new request ids must still be different.
    clock.jumpWall(-3_600_000);
    const fatal: Error[] = [];
    const member = start(life, disk, { fatal, isWhole });
    if (member === null) hits += 1;
    else {
      live(life, member, fatal, round, isWhole);
      if (fatal.length > 0) hits += 1;
      member.die();
    }
    if (life.problems.length > 0) break;
    disk = disk.crash(round.mode);
  }
  return { problems: life.problems, acknowledged: life.history.acknowledged, hits };
}

interface Start {
  readonly fatal: Error[];
  readonly isWhole: boolean;
}

function start(life: Life, disk: VirtualDisk, options: Start): SimMember | null {
  const { fatal, isWhole } = options;
  try {
    return new SimMember({
      clock: life.clock,
      disk,
      seed: life.prng.uint32(),
      onFatal: (error) => fatal.push(error),
      walSegmentBytes: SEGMENT_BYTES,
      snapshotCount: SNAPSHOT_COUNT,
      msPerRead: 0.01,
    });
  } catch (error) {
    const isExpected = [DiskError, StartError, WalError, BoltError].some(
      (kind) => error instanceof kind,
    );
    if (isWhole || !isExpected) life.problems.push(`start: ${String(error)}`);
    // The process of a failed start ends, which also releases its locks.
    return null;
  }
}

function live(
  life: Life,
  member: SimMember,
  fatal: readonly Error[],
  round: FaultRound,
  isWhole: boolean,
): void {
  const { clock, history, problems } = life;
  clock.runUntil(() => member.replica.isReady || fatal.length > 0, READY_LIMIT_MS);
  if (fatal.length === 0) {
    if (!member.replica.isReady) problems.push("not ready, and no fault told");
    problems.push(...history.check(shownByStore(member.replica.store)));
    if (member.replica.membership.list().length !== 1) problems.push("the member list is lost");
    load(life, member, fatal, round);
  }
  if (isWhole && fatal.length > 0) problems.push(`a whole disk failed: ${fatal[0]!.message}`);
  close(life, member, round, fatal);
}

function load(life: Life, member: SimMember, fatal: readonly Error[], round: FaultRound): void {
  const { clock, history } = life;
  const target = history.acknowledged + round.acks;
  for (let client = 0; client < CLIENTS; client += 1) issue(life, member);
  const isOver = (): boolean => history.acknowledged >= target || fatal.length > 0;
  if (!clock.runUntil(isOver, READY_LIMIT_MS)) {
    life.problems.push("neither acknowledged nor failed");
  }
}

function issue(life: Life, member: SimMember): void {
  const { prng, history } = life;
  const key = `k${prng.below(KEYS)}`;
  const value = `${prng.uint32()}-`.padEnd(VALUE_BYTES, "x");
  const write: Write = { puts: [{ key, value }], deletes: [], ackRevision: 0, foundRevision: 0 };
  history.invoked(write);
  const request = { ...createPutRequest(), key: utf8(key), value: utf8(value) };
  member.call("Put", encodePutRequestToBytes(request), (outcome) => {
    if (!outcome.ok) return;
    const { header } = decodePutResponse(outcome.message, 0, outcome.message.length);
    history.acked(write, header!.revision, true);
    issue(life, member);
  });
}

/** Closes the member under load. The process may be killed before the close is complete. */
function close(life: Life, member: SimMember, round: FaultRound, fatal: readonly Error[]): void {
  const { clock, problems } = life;
  let closed = false;
  member.replica.close(() => {
    closed = true;
  });
  if (round.closeSteps < Number.POSITIVE_INFINITY) {
    for (let step = 0; step < round.closeSteps; step += 1) clock.step();
    return;
  }
  clock.runUntil(() => closed, READY_LIMIT_MS);
  if (!closed) problems.push(`close does not end (${fatal[0]?.message ?? "no fault told"})`);
}
