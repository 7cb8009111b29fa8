// The faults that the consumers go through.
import type { Prng } from "../../../../../src/base/prng.ts";
import { type ClusterWorld, type Machine, putBytes } from "../../world.ts";

/** A few faults last for almost the minute that a client with one endpoint must survive. */
const LONG = { chance: 0.1, ms: 55_000 } as const;
/** These puts fill the room in which a member with 256 MiB applies entries without its disk. */
const BULK = { puts: 30, bytes: 100_000, gapMs: 100 } as const;

/** One kind of fault. */
export interface ConsumerFault {
  readonly lengthMs: (prng: Prng) => number;
  /** What the sick member lacks. Without a quorum, all members are sick. */
  readonly lacks: "peers" | "quorum" | "disk";
  /** Causes the fault, and returns the function that ends it. */
  readonly begin: (world: ClusterWorld, sick: Machine, healthy: Machine) => () => void;
}

function cut({ network, machines }: ClusterWorld, sick: Machine): () => void {
  const others = machines.filter((each) => each !== sick).map(({ name }) => name);
  network.partition([sick.name], others);
  return () => network.heal();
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
  "consumers: no room": {
    lengthMs: long,
    lacks: "disk",
    begin: ({ clock }, sick, healthy) => {
      const request = putBytes("~bulk", "x".repeat(BULK.bytes));
      for (let at = 0; at < BULK.puts; at += 1) {
        clock.startTimer(at * BULK.gapMs, () => healthy.member!.call("Put", request, () => {}));
      }
      return sick.disk.faults.hang();
    },
  },
};
