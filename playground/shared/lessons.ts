/** What each step of a lesson does, and what it waits for. The texts are in `page/lessons.json`. */
import type { Action } from "./actions.ts";
import { leaderOf, type MemberView, type View } from "./view.ts";

/** The members that a lesson names, by their roles at its start. */
export type Cast = { readonly leader: string; readonly follower: string };

/** Every visitor gets the same cluster for a lesson. */
export const LESSON_SETUP = { seed: 1, size: 3 } as const;

/** The speed at which a message takes a second from one member to the next. */
export const SLOW_MOTION = 0.04;

/** The cast of a cluster that has just booted. */
export function castOf({ members }: View): Cast {
  const leader = leaderOf(members)!.name;
  return { leader, follower: members.find(({ name }) => name !== leader)!.name };
}

export interface Step {
  readonly actions: readonly Action[];
  /** The speed of time during the step. Default: 1. */
  readonly speed?: number;
  /** Once this is true, the rest of the step runs in slow motion. */
  readonly slowsDownAt?: (view: View) => boolean;
  /** Time stops this long after the actions. */
  readonly pauseAfterMs?: number;
  /** True once the members show what the step's text claims. */
  readonly isDone: (view: View) => boolean;
}

/** The lines that a terminal has printed since its latest command. */
function outputOf({ terminals }: View, terminal: string): string {
  const { lines } = terminals.find(({ name }) => name === terminal)!;
  const start = lines.findLastIndex(({ kind }) => kind === "input") + 1;
  return lines
    .slice(start)
    .map(({ text }) => text)
    .join("\n");
}

function prints(terminal: string, pattern: RegExp): Step["isDone"] {
  return (view) => pattern.test(outputOf(view, terminal));
}

function raftOf({ members }: View, member: string): MemberView["raft"] | undefined {
  return members.find(({ name }) => name === member)?.raft;
}

/** True if the end of each member's log has an applied request with this label. */
function allHaveApplied({ members }: View, request: string): boolean {
  return members.every(({ raft }) =>
    raft?.log.some(({ label, state }) => label === request && state === "applied"),
  );
}

function hasLeaderOtherThan({ members }: View, old: string): boolean {
  return (leaderOf(members)?.name ?? old) !== old;
}

export const LESSONS = {
  replication: ({ leader, follower }: Cast): Step[] => [
    {
      actions: [["type", "A", leader, "put color blue"]],
      speed: SLOW_MOTION,
      pauseAfterMs: 32,
      isDone: (view) =>
        raftOf(view, leader)?.log.some(({ label }) => label === "put color blue") === true,
    },
    { actions: [], speed: SLOW_MOTION, isDone: (view) => allHaveApplied(view, "put color blue") },
    { actions: [["type", "B", follower, "get color"]], isDone: prints("B", /blue/) },
  ],
  election: ({ leader }: Cast): Step[] => [
    { actions: [["writer"]], isDone: ({ writer }) => writer.found >= 8 },
    {
      actions: [["unplug", leader]],
      slowsDownAt: ({ members }) => members.some(({ raft }) => raft?.role === "candidate"),
      isDone: (view) => hasLeaderOtherThan(view, leader),
    },
    {
      actions: [["restart", leader]],
      isDone: (view) => {
        const applied = raftOf(view, leader)?.appliedIndex ?? 0;
        const committed = leaderOf(view.members)?.raft?.commitIndex ?? Infinity;
        // The writer goes on, so a follower is often one entry behind.
        return applied >= committed - 1 && view.writer.missing === 0;
      },
    },
  ],
  minority: ({ leader, follower }: Cast): Step[] => [
    {
      actions: [["type", "A", leader, "put color blue"]],
      isDone: (view) => allHaveApplied(view, "put color blue"),
    },
    {
      actions: [
        ["isolate", follower],
        ["type", "A", leader, "put color green"],
      ],
      isDone: (view) => outputOf(view, "A") === "OK" && raftOf(view, follower)?.hasLeader === false,
    },
    { actions: [["type", "B", follower, "put color red"]], isDone: prints("B", /^Error/m) },
    {
      actions: [["type", "B", follower, "get color --consistency=s"]],
      isDone: prints("B", /blue/),
    },
    {
      actions: [
        ["heal", follower],
        ["type", "B", follower, "get color --command-timeout=20s"],
      ],
      isDone: prints("B", /green/),
    },
  ],
  watch: ({ leader, follower }: Cast): Step[] => [
    {
      actions: [
        ["type", "A", leader, "put color blue"],
        ["type", "A", leader, "put color green"],
      ],
      isDone: (view) => allHaveApplied(view, "put color green"),
    },
    {
      actions: [["type", "B", follower, "watch color --rev=1"]],
      isDone: prints("B", /blue.*green/s),
    },
    { actions: [["type", "A", leader, "del color"]], isDone: prints("B", /DELETE/) },
  ],
  lease: ({ leader, follower }: Cast): Step[] => [
    { actions: [["type", "A", leader, "lock job --ttl=5"]], isDone: prints("A", /^job\//) },
    {
      actions: [["type", "B", follower, "lock job"]],
      isDone: (view) => (raftOf(view, follower)?.keyCount ?? 0) >= 2,
    },
    { actions: [["crash", "A"]], isDone: prints("B", /^job\//) },
  ],
};

export type LessonName = keyof typeof LESSONS;
