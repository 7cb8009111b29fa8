// Members are refused on their peers' word, and then those peers fall silent. The supervisor of
// `RepairHost` restarts the refused members with unchanged flags all the while. The oracle: none of
// them serves, and in the end the cluster has every write that anybody has acknowledged.

import type { Prng } from "../../../src/base/prng.ts";
import type { ClusterWorld } from "../cluster/world.ts";
import type { Plan } from "../seeds/plan.ts";
import { Violation } from "../seeds/violation.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster } from "./cluster.ts";
import type { RepairHost } from "./host.ts";
import type { Volume } from "./operator.ts";

/** A leader notices the last two. So they can only be first, while the others have a quorum. */
export const MISTAKES = ["wipe", "wipe, new token", "restore", "roll back", "force"] as const;
export const SILENCES = ["dead", "frozen", "partitioned"] as const;
type Mistake = (typeof MISTAKES)[number];

/** One story. */
export interface Refusals {
  /** What happens to one member after the other. At least one member must be left. */
  readonly mistakes: readonly Mistake[];
  readonly silence: (typeof SILENCES)[number];
  /** The members that make a mistake also have `--force-new-cluster` left in their flags. */
  readonly hasLeftoverFlag: boolean;
}

/** Time for a start, and for its questions to the peers. */
const MEETING_MS = 6000;
/** Long enough for two starts that wait for their witnesses. */
const SILENCE_MS = 40_000;

/** Plays `story` on a whole cluster, which is whole again afterwards. @throws Violation */
export function playRefusals(accidents: Accidents, story: Refusals): void {
  const { cluster, operator } = accidents;
  const { machines, hub } = cluster;
  for (const host of machines) host.mayStop = true;
  // A rolled-back leader is not noticed, because its successor knows nothing of its log.
  const followers = machines.filter((host) => host !== cluster.leader());
  const victims = followers.slice(0, story.mistakes.length);
  const witnesses = machines.filter((host) => !victims.includes(host));
  const older = operator.copy(victims[0]!);
  const snapshot = operator.snapshot(witnesses[0]!);
  accidents.requireWrites(machines);

  const rightVolumes = victims.map((host, at): Volume => {
    const mistake = story.mistakes[at]!;
    const right = operator.volumeOf(host);
    host.crash("kill");
    if (mistake === "restore") operator.restore(host, snapshot, "default");
    else if (mistake !== "force") operator.mount(host, mistake === "roll back" ? older : undefined);
    // On restored files and without a quorum to object, the flag would be the operator's command.
    const isLeftover = story.hasLeftoverFlag && (at === 0 || mistake !== "restore");
    host.flags = {
      forceNewCluster: mistake === "force" || isLeftover,
      ...(mistake === "wipe, new token" && { initialClusterToken: "another" }),
    };
    host.start();
    cluster.run(MEETING_MS);
    if (at === 0) accidents.requireWrites(witnesses.slice(0, 1));
    return right;
  });

  const names = (hosts: readonly RepairHost[]): string[] => hosts.map(({ name }) => name);
  if (story.silence === "partitioned") hub.partition(names(victims), names(witnesses));
  if (story.silence === "dead") for (const host of witnesses) host.crash("power");
  if (story.silence === "frozen") for (const host of witnesses) host.stall();
  for (const host of victims) host.crash("power");
  // A member that has opened its files votes, and answers serializable reads.
  const opened: string[] = [];
  for (const host of victims) host.onOpen = () => void opened.push(host.name);
  for (const host of victims) host.start();
  cluster.run(SILENCE_MS, () => opened.length > 0);
  if (opened.length > 0) {
    throw new Violation("answer", `silence has lifted the refusal of ${opened.join()}`);
  }

  hub.heal();
  for (const host of witnesses) host.resume();
  for (const [at, host] of victims.entries()) {
    if (story.mistakes[at] !== "force") operator.mount(host, rightVolumes[at]);
    host.crash("kill");
    host.flags = {};
  }
  for (const host of machines) host.start();
  accidents.requireWrites(machines);
  for (const host of machines) accidents.requireKeys(host);
  cluster.tally.count("refusal outlasted silence");
}

/** One run: two such stories, on a cluster that may have grown from one member. */
export function supervisorSimulation(plan: Plan, prng: Prng, world: ClusterWorld) {
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  const anyOf = <T>(items: readonly T[]): T => items[prng.below(items.length)]!;
  const live = (): void => {
    const accidents = new Accidents(cluster);
    const isGrown = prng.chance(0.4);
    accidents.found(isGrown);
    for (let round = 0; round < 2; round += 1) {
      // The flags of a grown cluster's members give other ids than a restore or a token needs.
      const possible = MISTAKES.filter((each) => !isGrown || !/token|restore/u.test(each));
      const later = possible.filter((each) => each !== "roll back" && each !== "force");
      const more = Array.from({ length: prng.below(cluster.quorum) }, () => anyOf(later));
      const mistakes = [anyOf(possible), ...more];
      const story = { mistakes, silence: anyOf(SILENCES), hasLeftoverFlag: prng.chance(0.4) };
      if (mistakes.some((each) => plan.without.includes(each))) continue;
      playRefusals(accidents, story);
    }
  };
  return { cluster, live };
}
