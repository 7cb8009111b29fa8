import { Prng } from "../../../../src/base/prng.ts";
import { Failure, type Flow, Flows } from "../../../../src/shards/api/flows.ts";
import type { ClusterWorld } from "../../cluster/world.ts";
import type { Outcome, Plan } from "../../seeds/plan.ts";
import { Tally } from "../../seeds/tally.ts";
import { Violation, type ViolationKind } from "../../seeds/violation.ts";
import { shardedWorld } from "../world.ts";
import { Rounds } from "./rounds.ts";

/** For how long new rounds begin, in virtual ms. */
export const TROUBLE_MS = 6000;
/** "lag" cuts a member off from the control group's leader only, so it still reaches shards. */
export const FAULTS = ["lag", "slow disk", "stall", "kill"] as const;
const FAULT_MS_MAX = 700;
const LIMIT_MS = 200_000;

/** Runs one simulation. The plan determines everything that happens. */
export function runPlan(plan: Plan): Outcome {
  const prng = new Prng(plan.seed);
  const config = { shards: prng.between(2, 4), snapshotCount: 200, snapshotCatchupEntries: 50 };
  const world = shardedWorld(prng.uint32(), { members: prng.between(3, 4), config });
  const { clock } = world;
  const tally = new Tally();
  const flows = new Flows(clock);
  const disturb = (): void => fault(world, prng, plan, tally);
  const rounds = new Rounds({ world, prng, tally, flows, disturb });
  const life = function* (): Flow<void> {
    yield* rounds.setUp();
    const endMs = flows.nowMs + plan.troubleMsMax;
    do yield* rounds.next();
    while (flows.nowMs < endMs);
    yield* rounds.judge();
  };
  let wrong: ViolationKind | null = null;
  let message: string = "";
  let hash: number = 0;
  try {
    world.start();
    world.newLeader();
    let isOver = false;
    flows.run(life(), (outcome) => void (isOver = !(outcome instanceof Failure)));
    const step = (): boolean => {
      hash = (Math.imul(hash, 31) + Math.round(clock.monotonicMs() * 1000)) | 0;
      if (world.fatal.length > 0) throw world.fatal[0]!;
      return isOver;
    };
    if (!clock.runUntil(step, LIMIT_MS)) throw new Violation("liveness", "the rounds do not end");
  } catch (error) {
    wrong = error instanceof Violation ? error.wrong : "crash";
    message = error instanceof Violation ? error.message : String((error as Error).stack);
  }
  return { wrong, message, hash, atMs: clock.monotonicMs(), counts: [...tally.counts] };
}

/** Begins a fault, which ends by itself. */
function fault(world: ClusterWorld, prng: Prng, { without }: Plan, tally: Tally): void {
  const { machines, leader, network, clock } = world;
  const victim = machines[prng.below(machines.length)]!;
  const kind = [...FAULTS, "lag", "lag"][prng.below(FAULTS.length + 2)]!;
  if (without.includes(kind) || leader === undefined) return;
  if (machines.some(({ member, isStalled }) => member === null || isStalled)) return;
  let end: () => void;
  if (kind === "lag") {
    if (victim === leader) return;
    network.partition([victim.name], [leader.name]);
    end = () => network.heal();
  } else if (kind === "slow disk") {
    victim.diskMs.max = 60;
    end = () => void (victim.diskMs.max = 1);
  } else if (kind === "stall") {
    world.stall(victim);
    end = () => world.resume(victim);
  } else {
    world.kill(victim, "power");
    end = () => world.start([victim]);
  }
  tally.count(kind);
  clock.startTimer(prng.below(FAULT_MS_MAX), end);
}
