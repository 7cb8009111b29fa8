import { Prng } from "../../../src/base/prng.ts";
import { Ledger } from "./ledger.ts";
import { type Crashed, crashNow, Life, type LifeOptions, newWorld, type World } from "./life.ts";

/** Most disk operations before a crash. A start alone has about thirty. */
const STEPS_MAX = 160;
/** After this many answers, a process that has not crashed ends in an orderly way. */
const ANSWERS_MAX = 300;
/** Hardly any gets that far, so one in four ends after a single burst of requests. */
const SHORT_LIFE = { chance: 0.25, answers: 1 } as const;
/** The share of processes that are asked to defragment when their clients begin. */
const DEFRAGMENTATION_CHANCE = 0.3;

export interface RandomWorldOptions extends LifeOptions {
  readonly seed: number;
  readonly crashes: number;
  /** Is called after each crash, before the next start. */
  readonly onCrash: (crash: Crashed) => Promise<void>;
}

/** The result of a world. */
export interface RandomWorldResult {
  /** Number of crashes after which everything was right. */
  readonly crashes: number;
  /** Number of crashes in the midst of a defragmentation. */
  readonly defragmenting: number;
  readonly acknowledged: number;
  readonly problems: readonly string[];
}

/**
 * Lets a member crash at random disk operations, during its start, its work, a defragmentation
 * beside that, or its end. It loses power or only its process, and starts again on what is left.
 */
export async function runRandomWorld(options: RandomWorldOptions): Promise<RandomWorldResult> {
  const prng = new Prng(options.seed);
  let ledger = new Ledger();
  let crashed: Crashed | null = null;
  let stepsLeft = 0;
  let world: World;
  let running: Life | null = null;
  let defragmenting = 0;
  const onStart = (life: Life): void => void (running = life);
  const crash = (step: string): void => {
    if (running?.member.replica.storage.isDefragmenting === true) defragmenting += 1;
    const mode = prng.chance(0.7) ? "power" : "kill";
    const next = crashNow(world.disk, { mode, seed: prng.uint32() }, hook);
    crashed = { ...next, ledger: ledger.clone(), step: `${mode}, ${step}` };
  };
  const hook = (step: string): void => {
    if (crashed === null && (stepsLeft -= 1) < 0) crash(step);
  };
  world = newWorld(prng.uint32(), hook);
  let last = "an empty disk";
  for (let crashes = 0; ; crashes += 1) {
    stepsLeft = prng.below(STEPS_MAX);
    const isOver = (): boolean => crashed !== null;
    const problems = liveOnce({ ...options, world, ledger, prng, isOver, onStart });
    running = null;
    if (problems.length > 0 || crashes === options.crashes) {
      const named = problems.map((problem) => `after ${last}: ${problem}`);
      return { crashes, defragmenting, acknowledged: ledger.acknowledged, problems: named };
    }
    if (crashed === null) crash("after the end");
    const next: Crashed = crashed!;
    crashed = null;
    ({ ledger, step: last } = next);
    world = next;
    await options.onCrash(next);
  }
}

interface OneLife extends LifeOptions {
  readonly world: World;
  readonly ledger: Ledger;
  readonly prng: Prng;
  /** Returns true when the process has crashed. What still runs belongs to another world. */
  readonly isOver: () => boolean;
  readonly onStart: (life: Life) => void;
}

function liveOnce(options: OneLife): readonly string[] {
  const { world, ledger, prng, isOver } = options;
  let life: Life;
  try {
    life = new Life(world, ledger, prng.uint32(), options);
  } catch (error) {
    return [`the member does not start: ${String(error)}`];
  }
  options.onStart(life);
  if (!isOver()) life.verify();
  if (!isOver() && !life.isOver && prng.chance(DEFRAGMENTATION_CHANCE)) {
    life.member.call("Maintenance/Defragment", new Uint8Array(0), () => {});
  }
  const answers = prng.chance(SHORT_LIFE.chance) ? SHORT_LIFE.answers : ANSWERS_MAX;
  if (!isOver()) life.loadInBursts(prng, answers, isOver);
  if (!isOver() && !life.isOver) life.close(isOver);
  life.member.die();
  return life.problems;
}
