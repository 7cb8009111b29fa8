import { Prng } from "../../../src/base/prng.ts";
import type { CrashMode } from "../../../src/sim/world/disk.ts";
import { defragment } from "../../../src/storage/restore/defragment.ts";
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

/** How copies crash, in turn. A loss of power is the harder case, so it comes twice as often. */
const MODES: readonly CrashMode[] = ["power", "kill", "power"];
/** Number of requests that are answered once a running member has begun to defragment. */
const DEFRAGMENTATION_ANSWERS = 10;
/**
 * With large segments, of which many are kept, the second life needs more requests until the first
 * one is removed. This many are several times enough.
 */
const MORE_ANSWERS_MAX = 1000;

/** Options of `crashAtEveryStep`. */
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
 * same disk, then with a defragmentation under load before the end. Returns the problems that
 * occurred without any crash; it is one when a part of the scenario has not happened.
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
      ledger.acknowledged >= target + (at === 0 || coverage.hasLogUpkeep ? 0 : MORE_ANSWERS_MAX);
    // In bursts, with checks between them, since each copy of the machine takes memory.
    while (!isEnough() && !life.isOver) {
      life.loadBurst(prng);
      await lookAtAll();
    }
    if (at > 0) defragmentOnline(life, prng);
    life.close();
    await lookAtAll();
    if (life.isOver) return life.problems;
    ledger = life.ledger;
    defragmentOffline(world);
    await lookAtAll();
  }
  return coverage.problems;
}

/** Lets the member defragment its database, beginning while clients write. */
function defragmentOnline(life: Life, prng: Prng): void {
  let isDone = false;
  life.member.call("Maintenance/Defragment", new Uint8Array(0), ({ ok }) => (isDone = ok));
  life.load(prng, DEFRAGMENTATION_ANSWERS);
  const hasEnded = life.world.clock.runUntil(() => isDone || life.isOver, STUCK_MS);
  if (!hasEnded) life.problems.push("the defragmentation does not end");
}

/** Defragments the database as `skeinutl defrag` does, while no member runs. */
export function defragmentOffline({ disk }: World): void {
  const file = disk.openSync(DB_PATH, {});
  defragment({ disk, file, path: DB_PATH, onProgress: () => {} });
  disk.closeSync(file);
}
