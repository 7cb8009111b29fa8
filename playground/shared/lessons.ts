/** What each step of a lesson does, and what it waits for. The texts are in `page/lessons.json`. */
import type { Action } from "./actions.ts";
import { leaderOf, type MemberView, type View } from "./view.ts";

/** The members that a lesson names, by their roles at its start. */
export type Cast = { readonly leader: string; readonly follower: string };

/** Every visitor gets the same cluster for a lesson. */
export const LESSON_SETUP = { seed: 1, size: 3 } as const;

/** The speed at which a message takes a second from one member to the next. */
export const SLOW_MOTION = 0.04;

/** The writer goes on, so a follower that has caught up is fewer than this many writes behind. */
const WRITES_IN_FLIGHT_MAX = 3;
/** In a healthy cluster, a write takes less than this. */
const WRITE_MS_MAX = 400;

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
  /**
   * True while the members show what the step's text claims. It must stay true until the next
   * step's actions. If that step has none, it begins as soon as time passes.
   */
  readonly isDone: (view: View) => boolean;
}

/** The actions of a step. They first end a visitor's command that occupies one of its terminals. */
export function actionsOf({ actions }: Step, { terminals }: View): Action[] {
  const occupied = terminals.filter(
    ({ name, state }) =>
      state !== "idle" && actions.some(([kind, at]) => kind === "type" && at === name),
  );
  return [...occupied.map(({ name }): Action => ["interrupt", name]), ...actions];
}

/** What the latest run of `command` has printed. The visitor may have typed other lines since. */
function outputOf({ terminals }: View, terminal: string, command: string): string | null {
  const { lines } = terminals.find(({ name }) => name === terminal)!;
  const at = lines.findLastIndex(
    ({ kind, text }) => kind === "input" && text.endsWith(`$ ${command}`),
  );
  if (at < 0) return null;
  const end = lines.findIndex(({ kind }, index) => index > at && kind === "input");
  const output = lines.slice(at + 1, end < 0 ? undefined : end);
  return output
    .filter(({ kind }) => kind !== "hint")
    .map(({ text }) => text)
    .join("\n");
}

function prints(terminal: string, command: string, pattern: RegExp): Step["isDone"] {
  return (view) => pattern.test(outputOf(view, terminal, command) ?? "");
}

/** A step that types a command for a member, and is done when its output matches `pattern`. */
function typing(terminal: string, member: string, command: string, pattern: RegExp): Step {
  const isDone = prints(terminal, command, pattern);
  return { actions: [["type", terminal, member, command]], isDone };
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
        outputOf(view, "A", "put color blue") === "" &&
        raftOf(view, leader)?.log.at(-1)?.state === "uncommitted" &&
        view.members.filter(({ raft }) => raft?.log.at(-1)?.label === "put color blue").length ===
          1,
    },
    { actions: [], speed: SLOW_MOTION, isDone: (view) => allHaveApplied(view, "put color blue") },
    typing("B", follower, "get color", /blue/),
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
        const returned = raftOf(view, leader);
        const current = leaderOf(view.members)?.raft;
        if (returned?.role !== "follower" || !current) return false;
        const hasApplied = returned.revision > current.revision - WRITES_IN_FLIGHT_MAX;
        const isLed = returned.hasLeader && returned.term === current.term;
        // The writes that waited for the election arrive in a burst, which must be over.
        const isFlowing = view.writer.bars.every(
          ({ state, longestMs }) => state !== "waiting" || longestMs < WRITE_MS_MAX,
        );
        return isLed && hasApplied && isFlowing && view.writer.missing === 0;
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
      isDone: (view) =>
        outputOf(view, "A", "put color green") === "OK" &&
        raftOf(view, follower)?.role === "candidate",
    },
    typing("B", follower, "put color red", /^Error/m),
    typing("B", follower, "get color --consistency=s", /blue/),
    {
      actions: [
        ["heal", follower],
        ["type", "B", follower, "get color --command-timeout=20s"],
      ],
      // A write of red would have made a fourth revision.
      isDone: (view) =>
        prints("B", "get color --command-timeout=20s", /green/)(view) &&
        view.members.every(({ raft }) => raft?.revision === 3),
    },
  ],
  watch: ({ leader, follower }: Cast): Step[] => [
    {
      actions: [
        ["type", "A", leader, "put color blue"],
        ["type", "A", leader, "put color green"],
      ],
      isDone: ({ members }) => members.every(({ raft }) => raft?.revision === 3),
    },
    typing("B", follower, "watch color --rev=1", /blue.*green/s),
    {
      actions: [["type", "A", leader, "del color"]],
      isDone: prints("B", "watch color --rev=1", /DELETE/),
    },
  ],
  lease: ({ leader, follower }: Cast): Step[] => [
    typing("A", leader, "lock job --ttl=5", /^job\//),
    {
      actions: [["type", "B", follower, "lock job"]],
      isDone: (view) =>
        raftOf(view, follower)?.keyCount === 2 && outputOf(view, "B", "lock job") === "",
    },
    { actions: [["crash", "A"]], isDone: prints("B", "lock job", /^job\//) },
  ],
};

export type LessonName = keyof typeof LESSONS;

/** A lesson, and the number of its steps that are done. */
export interface Bookmark {
  readonly name: LessonName;
  readonly done: number;
}

/** Splits `lesson=NAME&done=N&RUN`. Each part is optional. An unknown name stays in `run`. */
export function splitFragment(fragment: string): { lesson: Bookmark | null; run: string } {
  const [start = "", name = "", done = "0"] =
    /^lesson=(\w+)(?:&done=(\d))?(?:&|$)/.exec(fragment) ?? [];
  if (!Object.hasOwn(LESSONS, name)) return { lesson: null, run: fragment };
  const lesson = { name: name as LessonName, done: Number(done) };
  return { lesson, run: fragment.slice(start.length) };
}

/** The inverse of `splitFragment`. */
export function joinFragment(lesson: Bookmark | null, run: string): string {
  if (lesson === null) return run;
  return `lesson=${lesson.name}&done=${lesson.done}${run && `&${run}`}`;
}
