import { Prng } from "../../../src/base/prng.ts";
import { encodeCompactionRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import type { CrashMode } from "../../../src/sim/world/disk.ts";
import { defragment } from "../../../src/storage/restore/defragment.ts";
import type { Outcome } from "../sim-member.ts";
import { DB_PATH } from "./bbolt.ts";
import { Coverage } from "./coverage.ts";
import { Ledger } from "./ledger.ts";
import {
  type Crashed,
  crashNow,
  Life,
  type LifeOptions,
  newWorld,
  STUCK_MS,
  type World,
} from "./life.ts";
import { memberDisk } from "../encryption.ts";
import type { Disk } from "../../../src/platform/disk.ts";

/** How copies crash, in turn. A loss of power is the harder case, so it comes twice as often. */
const MODES: readonly CrashMode[] = ["power", "kill", "power"];
/** Number of requests that are answered once a running member has begun to defragment. */
const DEFRAGMENTATION_ANSWERS = 10;
/**
 * With large segments, of which many are kept, the second life needs more requests until the first
 * one is removed. This many are several times enough.
 */
const MORE_ANSWERS_MAX = 1000;

export interface ScenarioOptions extends LifeOptions {
  readonly seed: number;
  /** Number of requests that are answered in each of the two lives, at least. */
  readonly answers: number;
  /** Is called with each crashed machine, to check it. */
  readonly look: (crash: Crashed) => Promise<void>;
}

/**
 * Plays one scenario and crashes a copy of the machine before each step of its disk. The scenario:
 * a start on an empty disk; requests, with commits, new log segments, snapshots, compactions and
 * the removal of old files; an orderly end and a defragmentation; and all of that once more on the
 * same disk, then with two defragmentations of the running member before the end. Returns the
 * problems that occurred without any crash; it is one when a part of the scenario has not happened.
 */
export async function crashAtEveryStep(options: ScenarioOptions): Promise<readonly string[]> {
  const prng = new Prng(options.seed);
  const crashes: Crashed[] = [];
  let ledger = new Ledger();
  let step = 0;
  const coverage = new Coverage();
  const world: World = newWorld(prng.uint32(), (name) => {
    coverage.note(name, world.disk);
    const mode = MODES[step % MODES.length]!;
    const crashed = crashNow(world.disk, { mode, seed: prng.uint32() });
    crashes.push({ ...crashed, ledger: ledger.clone(), step: `step ${step} (${mode}): ${name}` });
    step += 1;
  });
  const lookAtAll = async (): Promise<void> => {
    for (const crash of crashes.splice(0)) await options.look(crash);
  };
  for (let at = 0; at < 2; at += 1) {
    const life = new Life(world, ledger, prng.uint32(), options);
    life.verify();
    await lookAtAll();
    const target = ledger.acknowledged + options.answers;
    const isEnough = (): boolean =>
      ledger.acknowledged >=
      target + (at === 0 || coverage.hasLogMaintenance ? 0 : MORE_ANSWERS_MAX);
    // In bursts, with checks between them, since each copy of the machine takes memory.
    while (!isEnough() && !life.isOver) {
      life.loadBurst(prng);
      await lookAtAll();
    }
    if (at > 0) {
      defragmentOnline(life, prng);
      await lookAtAll();
      defragmentBesideCompaction(life);
    }
    life.close();
    await lookAtAll();
    if (life.isOver) return life.problems;
    ledger = life.ledger;
    defragmentOffline({ disk: memberDisk(world.disk, options.shape.isEncrypted, step) });
    await lookAtAll();
  }
  return coverage.problems;
}

/** Lets the member defragment its database, beginning while clients write. */
function defragmentOnline(life: Life, prng: Prng): void {
  const defragmented = begin(life, "Maintenance/Defragment");
  life.load(prng, DEFRAGMENTATION_ANSWERS);
  defragmented();
}

/**
 * The first defragmentation cuts off the preallocated space, far from any page. Only one after it
 * can cut where the commit before still has pages, when a compaction has just given them up.
 */
function defragmentBesideCompaction(life: Life): void {
  const { ledger } = life;
  const revision = ledger.lastRevision;
  const request = encodeCompactionRequestToBytes({ revision, physical: true });
  ledger.askedCompaction(revision);
  const defragmented = begin(life, "Maintenance/Defragment");
  ledger.answeredCompaction(revision, begin(life, "Compact", request)());
  defragmented();
}

/** Makes a call. The returned function waits for its end, and says whether it has succeeded. */
function begin(life: Life, method: string, request: Uint8Array = new Uint8Array(0)): () => boolean {
  let outcome: Outcome | null = null;
  life.member.call(method, request, (told) => (outcome = told));
  // A client may have compacted at the same revision before.
  const hasEnded = (): boolean => outcome?.ok === true || outcome?.code === Code.outOfRange;
  return () => {
    const isOver = life.world.clock.runUntil(() => hasEnded() || life.isOver, STUCK_MS);
    if (!isOver) life.problems.push(`${method} does not succeed`);
    return outcome?.ok === true;
  };
}

/** Defragments the database as `skeinutl defrag` does, while no member runs. */
export function defragmentOffline({ disk }: { readonly disk: Disk }): void {
  const file = disk.openSync(DB_PATH, {});
  defragment({ disk, file, path: DB_PATH, onProgress: () => {} });
  disk.closeSync(file);
}
