import type { Bounds } from "./explore.ts";

const SMALL: Bounds = {
  terms: 2,
  entries: Number.POSITIVE_INFINITY,
  proposals: 0,
  changes: 0,
  crashes: 0,
  beats: 0,
  messages: 4,
  writes: 0,
  isElected: true,
  statesMax: 2_000_000,
};

/**
 * Starts from empty logs. A higher message limit covers all behaviours of a limit of four with
 * fewer states, because the search need not try every way to drop messages.
 */
const FROM_NOTHING: Bounds = { ...SMALL, isElected: false, entries: 2, messages: 20 };

/** Small worlds that can be explored completely: three members, two terms. */
export const WHOLE_WORLDS: Readonly<Record<string, Bounds>> = {
  elections: { ...SMALL, isElected: false },
  "a new leader and a proposal": { ...SMALL, proposals: 1 },
  "a new leader, a proposal and a crash": { ...SMALL, proposals: 1, crashes: 1 },
  "a new leader and a disk that loses": { ...SMALL, writes: 1, crashes: 1 },
  "a new leader and a joint change": { ...SMALL, changes: 1 },
  "elections and a crash": { ...FROM_NOTHING, crashes: 1 },
  "elections, proposals and a joint change": { ...FROM_NOTHING, proposals: 2, changes: 1 },
  "all at once": { ...SMALL, entries: 2, proposals: 1, changes: 1, crashes: 1 },
};

/** "All at once" from empty logs. It takes over a minute: `npm run long -- model`. */
export const LARGEST_WORLD: Bounds = {
  ...FROM_NOTHING,
  proposals: 2,
  changes: 1,
  crashes: 1,
  statesMax: 30_000_000,
};

/** Larger worlds, which are explored up to a number of states. */
export const CUT_WORLDS: Readonly<Record<string, Bounds>> = {
  "elections, disks that lose": {
    ...SMALL,
    isElected: false,
    messages: 3,
    writes: 1,
    crashes: 1,
    statesMax: 100_000,
  },
  "two proposals": { ...SMALL, proposals: 2, statesMax: 100_000 },
  "a proposal, disks that lose": {
    ...SMALL,
    proposals: 1,
    writes: 2,
    crashes: 1,
    messages: 3,
    statesMax: 100_000,
  },
  "a third leader": { ...SMALL, terms: 3, proposals: 1, messages: 2, statesMax: 200_000 },
  heartbeats: { ...SMALL, proposals: 1, beats: 2, statesMax: 100_000 },
  "a joint change, a disk that loses": {
    ...SMALL,
    changes: 1,
    writes: 1,
    crashes: 1,
    statesMax: 100_000,
  },
};
