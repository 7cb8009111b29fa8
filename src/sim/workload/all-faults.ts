import {
  blackout,
  bridge,
  crash,
  duplication,
  hangingDisk,
  isolate,
  loss,
  oneWay,
  partition,
  reorder,
  skew,
  slowDisk,
  slowLink,
  stall,
  randomCuts,
  type Fault,
} from "./nemeses.ts";
import { shortTerms } from "./short-terms.ts";
import { type Draw, mix } from "./timeline.ts";

/**
 * Draws any of the faults, all equally often, except for `shortTerms`, which comes twice as often.
 */
export function allFaults<P>(): Draw<Fault<P>> {
  const draws: readonly Draw<Fault<P>>[] = [
    crash<P>("kill"),
    crash<P>("power"),
    blackout<P>(),
    stall<P>(),
    skew<P>(),
    isolate<P>(),
    partition<P>(),
    oneWay<P>(),
    bridge<P>(),
    randomCuts<P>(),
    slowDisk<P>(),
    slowLink<P>(),
    loss<P>(),
    duplication<P>(),
    reorder<P>(),
    hangingDisk<P>(),
    shortTerms<P>(),
    shortTerms<P>(),
  ];
  return mix(...draws.map((draw) => [1, draw] as const));
}

/** The names of all faults that `allFaults` draws. */
export const FAULT_KINDS: readonly string[] = [
  "kill",
  "power",
  "blackout",
  "stall",
  "skew",
  "isolation",
  "partition",
  "one-way cut",
  "bridge",
  "random cuts",
  "slow disk",
  "slow link",
  "loss",
  "duplication",
  "reorder",
  "hanging disk",
  "short terms",
];
