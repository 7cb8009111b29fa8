import type { Bounds } from "./explore.ts";

const SMALL: Bounds = {
  variant: null,
  hasLearner: false,
  candidates: [1, 2, 3],
  readers: [],
  slowDisks: [1, 2, 3],
  shows: [],
  terms: 2,
  entries: Number.POSITIVE_INFINITY,
  proposals: 0,
  changes: 0,
  crashes: 0,
  beats: 0,
  reads: 0,
  losses: 0,
  stepDowns: 0,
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

/** A member's options. Only member 2 may replace member 1, which keeps the worlds small. */
const SERVER: Bounds = { ...SMALL, variant: "member", candidates: [2], messages: 20 };
/** Member 1 stays the leader. */
const ONE_TERM: Bounds = { ...SERVER, terms: 1 };
const PRE_VOTES: Bounds = {
  ...SERVER,
  isElected: false,
  candidates: [1, 2, 3],
  shows: ["pre-vote"],
};
const LEARNER_READS: Bounds = { ...SERVER, hasLearner: true, readers: [4] };
/** A member applies ahead of its disk only if a second write brings it the commit index. */
const AHEAD = {
  proposals: 1,
  crashes: 1,
  shows: ["applied ahead of the disk", "crash ahead of the disk"],
} as const;

/** The worlds of CI. They have each of a member's options, and take about a second together. */
export const CI_WORLDS: Readonly<Record<string, Bounds>> = {
  "a follower applies ahead of its disk": {
    ...ONE_TERM,
    ...AHEAD,
    beats: 1,
    writes: 3,
    slowDisks: [3],
  },
  "a joint change waits for the disk": {
    ...ONE_TERM,
    changes: 1,
    crashes: 1,
    writes: 2,
    slowDisks: [3],
    shows: ["change held for the disk"],
  },
  "a learner reads while the leader changes": {
    ...LEARNER_READS,
    reads: 1,
    shows: ["read at a learner", "read under a new leader"],
  },
  "two reads at a leader that is replaced": {
    ...SERVER,
    reads: 2,
    readers: [1],
    shows: ["shared read round"],
  },
  "repetitions after two losses": {
    ...ONE_TERM,
    proposals: 1,
    losses: 2,
    beats: 1,
    shows: ["repetition", "held repetition"],
  },
  "a leader steps down": { ...SERVER, candidates: [1, 2], stepDowns: 1, shows: ["pre-vote"] },
};

/** All worlds with the server's options. Each must be explored completely. */
export const SERVER_WORLDS: Readonly<Record<string, Bounds>> = {
  ...CI_WORLDS,
  "a leader applies ahead of its disk": {
    ...SERVER,
    ...AHEAD,
    entries: 2,
    writes: 2,
    slowDisks: [1],
  },
  "a learner reads twice while the leader changes": {
    ...LEARNER_READS,
    reads: 2,
    shows: ["read at a learner", "read under a new leader", "shared read round"],
  },
  "a read at a new leader": {
    ...SERVER,
    proposals: 1,
    entries: 2,
    reads: 1,
    readers: [2],
    shows: ["read under a new leader"],
  },
  "pipelined probes": {
    ...ONE_TERM,
    proposals: 2,
    losses: 1,
    shows: ["pipelined probe", "repetition", "held repetition"],
  },
  "pre-votes of two members": { ...PRE_VOTES, candidates: [1, 2], messages: 3 },
  "pre-votes of three members": { ...PRE_VOTES, messages: 2 },
  "pre-votes and a crash": { ...PRE_VOTES, terms: 1, crashes: 1 },
  "a pre-vote, a proposal and a crash": { ...SERVER, proposals: 1, entries: 2, crashes: 1 },
  "without pre-vote: a new leader and a proposal": {
    ...SERVER,
    variant: "memberWithoutPreVote",
    candidates: [1, 2, 3],
    proposals: 1,
  },
  "a shard: a new leader and its own removal": {
    ...SERVER,
    variant: "multiRaft",
    candidates: [3],
    changes: 1,
  },
};

/** Small worlds with the defaults of etcd's library, which can be explored completely. */
export const LIBRARY_WORLDS: Readonly<Record<string, Bounds>> = {
  elections: { ...SMALL, isElected: false },
  "a new leader and a proposal": { ...SMALL, proposals: 1 },
  "a new leader, a proposal and a crash": { ...SMALL, proposals: 1, crashes: 1 },
  "a new leader and a disk that loses": { ...SMALL, writes: 1, crashes: 1 },
  "a new leader and a joint change": { ...SMALL, changes: 1 },
  "elections and a crash": { ...FROM_NOTHING, crashes: 1 },
  "elections, proposals and a joint change": { ...FROM_NOTHING, proposals: 2, changes: 1 },
  "all at once": { ...SMALL, entries: 2, proposals: 1, changes: 1, crashes: 1 },
};

/** "All at once" from empty logs. It takes over a minute: `npm run long -- raft-model`. */
export const LARGEST_WORLD: Bounds = {
  ...FROM_NOTHING,
  proposals: 2,
  changes: 1,
  crashes: 1,
  statesMax: 30_000_000,
};

/** Larger worlds, of which only the first states are searched. They count as not verified. */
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
