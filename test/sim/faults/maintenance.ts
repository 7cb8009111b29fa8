import { Prng } from "../../../src/base/prng.ts";
import {
  decodeSnapshotResponse,
  encodeCompactionRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { restore } from "../../../src/storage/restore/restore.ts";
import { writeFile } from "../../../src/storage/restore/testing/rig.ts";
import { defragmentOffline } from "../crash/every-step.ts";
import { Ledger } from "../crash/ledger.ts";
import { LARGE_CHANCE } from "../crash/clients.ts";
import { crashNow, Life, type LifeOptions, newWorld, STUCK_MS, type World } from "../crash/life.ts";
import { judgeRestore, restoring, SNAPSHOT } from "../crash/restore-steps.ts";
import { type FaultResult, type FaultRound, misnamed } from "./round.ts";
import { VitalFailures } from "./vital.ts";

/** Large enough that the log needs no care: the calls that fail are those of the maintenance. */
const OPTIONS: LifeOptions = {
  shape: {
    snapshotCount: 1000,
    walSegmentBytes: 65_536,
    filesMax: 2,
    clients: 6,
    largeChance: LARGE_CHANCE,
  },
};
/** Number of requests that fill the database, and of those beside and after the maintenance. */
const FILL_ANSWERS = 150;
const ANSWERS = 6;
/** Time in ms within which a member learns that an operation has failed. */
const TOLD_MS = 10;
const EMPTY = new Uint8Array(0);

/** A stopped member whose database has free and half-empty pages, and a snapshot of it. */
interface Origin {
  readonly world: World;
  readonly ledger: Ledger;
  readonly snapshot: Uint8Array;
}

/** The end of a call: the text of its error or null, and the messages of its stream. */
interface Reply {
  readonly error: string | null;
  readonly messages: readonly Uint8Array[];
}

type Method = "Maintenance/Defragment" | "Maintenance/Snapshot";

/**
 * For each kind of maintenance, a function that does it once on a failing disk. The work must
 * succeed or name the fault. Once the disk works again, everything that was acknowledged must be
 * there, and the same work must succeed.
 */
export function maintenanceRounds(
  seed: number,
): Record<string, (round: FaultRound) => FaultResult> {
  const origin = makeOrigin(seed);
  return {
    "online defragmentation": (round) => new Round(origin, round).call("Maintenance/Defragment"),
    snapshot: (round) => new Round(origin, round).call("Maintenance/Snapshot"),
    "offline defragmentation": (round) => new Round(origin, round).defragmentOffline(),
    restore: (round) => new Round(origin, round).restore(),
  };
}

function makeOrigin(seed: number): Origin {
  const world = newWorld(seed, () => {});
  const ledger = new Ledger();
  const first = started(world, ledger);
  first.load(new Prng(seed), FILL_ANSWERS, { compact: false });
  first.close();
  // A second start finds out which of the requests in flight have taken effect.
  const life = started(world, ledger);
  const revision = ledger.lastRevision;
  ledger.askedCompaction(revision);
  const request = encodeCompactionRequestToBytes({ revision, physical: true });
  ledger.answeredCompaction(revision, begin(life, "Compact", request)()?.error === null);
  const reply = begin(life, "Maintenance/Snapshot")();
  life.close();
  if (reply === null || life.isOver) throw new Error(life.problems.join("; "));
  return { world, ledger, snapshot: snapshotIn(reply) };
}

class Round {
  readonly #origin: Origin;
  readonly #round: FaultRound;
  readonly #ledger: Ledger;
  readonly #problems: string[] = [];
  #hasFailed = false;

  constructor(origin: Origin, round: FaultRound) {
    this.#origin = origin;
    this.#round = round;
    this.#ledger = origin.ledger.clone();
  }

  /** Calls a running member, while clients write. */
  call(method: Method): FaultResult {
    const world = this.#crashed(this.#origin.world);
    const life = started(world, this.#ledger);
    return this.#play(
      world,
      () => this.#callUnderLoad(life, method),
      (next) => {
        this.#callUnderLoad(started(next, this.#ledger), method);
        this.#serve(this.#crashed(next));
      },
    );
  }

  defragmentOffline(): FaultResult {
    const world = this.#crashed(this.#origin.world);
    return this.#play(
      world,
      () => defragmentOffline(world),
      (next) => {
        this.#serve(this.#crashed(next));
        defragmentOffline(next);
        this.#serve(this.#crashed(next));
      },
    );
  }

  /** Nothing is removed after a failed restore, since a failing disk may refuse that, too. */
  restore(): FaultResult {
    const world = worldWith(this.#origin.snapshot, this.#round.seed);
    return this.#play(
      world,
      () => restore(restoring(world)),
      (next) => {
        const left = { ...next, ledger: this.#ledger };
        this.#problems.push(...judgeRestore(left, !this.#hasFailed, OPTIONS));
        this.#serve(this.#crashed(next));
      },
    );
  }

  /** Does `work` with the fault, ends the process, and lets `recover` go on with a whole disk. */
  #play(world: World, work: () => void, recover: (next: World) => void): FaultResult {
    const { fault } = this.#round;
    const problems = this.#problems;
    world.disk.faults.add(fault);
    try {
      work();
    } catch (error) {
      this.#hasFailed = true;
      const problem = misnamed(error as Error, fault);
      if (problem !== null) problems.push(`${problem}: ${String(error)}`);
    }
    try {
      recover(this.#crashed(world));
    } catch (error) {
      problems.push(`a whole disk failed: ${String(error)}`);
    }
    const ended = this.#hasFailed ? 1 : 0;
    const acknowledged = this.#ledger.acknowledged - this.#origin.ledger.acknowledged;
    return { problems, hits: world.disk.faults.hits, ended, survived: 1 - ended, acknowledged };
  }

  /** @throws The error that stops the member. */
  #callUnderLoad(life: Life, method: Method): void {
    const { seed, fault } = this.#round;
    const prng = new Prng(seed + this.#ledger.acknowledged);
    const revision = this.#ledger.lastRevision;
    const vital = new VitalFailures(life.world.disk);
    const end = begin(life, method);
    life.load(prng, ANSWERS, { compact: false });
    const reply = end();
    // The disk may not have told the member yet.
    if (vital.first !== null) life.world.clock.runUntil(() => life.fatal !== null, TOLD_MS);
    life.member.die();
    if (reply?.error === null) {
      if (method === "Maintenance/Snapshot") this.#checkSnapshot(snapshotIn(reply), revision);
    } else if (reply !== null && life.fatal === null) {
      const isNamed = life.world.disk.faults.hits > 0 && reply.error.includes(fault.code);
      if (!isNamed) this.#problems.push(`${method} failed with: ${reply.error}`);
    }
    if (life.fatal !== null) throw life.fatal;
    this.#problems.push(...vital.ofSurvivor, ...life.problems);
  }

  /** A snapshot that was sent without an error must have everything up to `revision`. */
  #checkSnapshot(snapshot: Uint8Array, revision: number): void {
    const world = worldWith(snapshot, this.#round.seed);
    restore(restoring(world));
    started(world, this.#ledger.clone(), revision).member.die();
  }

  /** A member must serve everything that was acknowledged, and accept writes. */
  #serve(world: World): void {
    const life = started(world, this.#ledger.clone());
    life.load(new Prng(this.#round.seed), ANSWERS);
    life.close();
    this.#problems.push(...life.problems);
  }

  #crashed({ disk }: World): World {
    return crashNow(disk, this.#round);
  }
}

/** Starts a member. @throws Error unless it serves the ledger; for `atLeast` see `Life.verify`. */
function started(world: World, ledger: Ledger, atLeast?: number): Life {
  const life = new Life(world, ledger, ledger.acknowledged, OPTIONS);
  life.verify(atLeast);
  if (life.isOver) throw new Error(life.problems.join("; "));
  return life;
}

/** Makes a call. The returned function waits for its end; null when the life is over before. */
function begin(life: Life, method: string, request: Uint8Array = EMPTY): () => Reply | null {
  const messages: Uint8Array[] = [];
  let reply: Reply | null = null;
  life.member.call(
    method,
    request,
    (outcome) => {
      reply = { error: outcome.ok || outcome.code === Code.ok ? null : outcome.text, messages };
    },
    (message) => messages.push(message),
  );
  return () => {
    const hasEnded = life.world.clock.runUntil(() => reply !== null || life.isOver, STUCK_MS);
    if (!hasEnded) life.problems.push(`${method}: neither done nor failed`);
    return reply;
  };
}

function snapshotIn({ messages }: Reply): Uint8Array {
  return Buffer.concat(messages.map((each) => decodeSnapshotResponse(each, 0, each.length).blob));
}

/** A world whose disk has nothing but this snapshot. */
function worldWith(snapshot: Uint8Array, seed: number): World {
  const world = newWorld(seed, () => {});
  writeFile(world.disk, SNAPSHOT, snapshot);
  return world;
}
