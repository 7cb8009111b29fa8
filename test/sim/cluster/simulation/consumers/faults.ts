// The faults that the consumers go through.
import type { Prng } from "../../../../../src/base/prng.ts";
import { type ClusterWorld, type Machine, putBytes } from "../../world.ts";

/** A few faults last for almost the minute that a client with one endpoint must survive. */
const LONG = { chance: 0.1, ms: 55_000 } as const;
/** These puts fill the room in which a member with 256 MiB applies entries without its disk. */
const BULK = { puts: 30, bytes: 100_000, gapMs: 100 } as const;
/** By this time, the member with the hung disk knows that it hangs. */
const RESET_MS = 6000;

/** One kind of fault. */
export interface ConsumerFault {
  readonly lengthMs: (prng: Prng) => number;
  /** What the sick member lacks. Without a quorum, all members are sick. */
  readonly lacks: "peers" | "quorum" | "disk";
  /** True if the members may keep so few entries that the sick one needs a Raft snapshot. */
  readonly mayNeedSnapshot?: true;
  /** Causes the fault, and returns the function that ends it. */
  readonly begin: (world: ClusterWorld, sick: Machine, healthy: Machine) => () => void;
}

function cut({ network, machines }: ClusterWorld, sick: Machine): () => void {
  const others = machines.filter((each) => each !== sick).map(({ name }) => name);
  network.partition([sick.name], others);
  return () => network.heal();
}

function hang({ clock }: ClusterWorld, sick: Machine, healthy: Machine): () => void {
  const request = putBytes("~bulk", "x".repeat(BULK.bytes));
  for (let at = 0; at < BULK.puts; at += 1) {
    clock.startTimer(at * BULK.gapMs, () => healthy.member!.call("Put", request, () => {}));
  }
  return sick.disk.faults.hang();
}

function long(prng: Prng): number {
  return prng.chance(LONG.chance) ? LONG.ms : prng.between(8000, 12_000);
}

/** The faults by their names. */
export const CONSUMER_FAULTS: Readonly<Record<string, ConsumerFault>> = {
  "consumers: hiccup": { lengthMs: (prng) => prng.between(1000, 4000), lacks: "peers", begin: cut },
  "consumers: cut": { lengthMs: long, lacks: "peers", begin: cut },
  "consumers: no quorum": {
    lengthMs: (prng) => (prng.chance(0.5) ? prng.between(1000, 4000) : long(prng)),
    lacks: "quorum",
    begin: ({ network, machines }) => {
      network.partition(...machines.map(({ name }) => [name]));
      return () => network.heal();
    },
  },
  "consumers: no room": { lengthMs: long, lacks: "disk", begin: hang },
  "consumers: no room, and a reset": {
    lengthMs: () => 12_000,
    lacks: "disk",
    mayNeedSnapshot: true,
    begin: (world, sick, healthy) => {
      // After the reset, the leader repeats entries or a Raft snapshot, which cannot be stored.
      world.clock.startTimer(RESET_MS, () => world.network.reset(sick.name, world.leader!.name));
      return hang(world, sick, healthy);
    },
  },
};
