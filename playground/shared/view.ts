/** What the page shows, and how it talks to the worker. All times are virtual. */
import type chinese from "../page/zh.json";
import type { Action } from "./actions.ts";
import type { Recording, Setup } from "./link.ts";

/** How long a packet takes between two members. It is long, so that a visitor can follow it. */
export const FLIGHT_MS = 40;
/** A view has the messages of this much time, because the page draws fast ones more slowly. */
export const MESSAGE_KEPT_MS = 400;

/** As many entries of each log as fit the picture. */
export const ENTRIES_SHOWN = 6;

/** One entry at the end of a member's log. */
export interface EntryView {
  readonly index: number;
  /** 0 if the member no longer has the entry in memory. Its label is then `…`. */
  readonly term: number;
  readonly state: "uncommitted" | "committed" | "applied";
  /** The request, such as `put color`. Empty for an entry that changes no keys. */
  readonly label: string;
}

/** A key in a member's store. Long keys and values are cut off. */
export interface KeyView {
  readonly key: string;
  readonly value: string;
}

/** A lease, as the leader counts it. Other members do not count its time. */
export interface LeaseView {
  /** In hexadecimal, as skeinctl prints it. */
  readonly id: string;
  readonly ttlMs: number;
  readonly leftMs: number;
}

/** What a member's process knows. A process that has ended knows nothing. */
export interface RaftView {
  readonly role: "leader" | "follower" | "candidate" | "learner";
  readonly term: number;
  readonly hasLeader: boolean;
  /** The number of voters, also those that a command has added and that have no machine. */
  readonly voters: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly keyCount: number;
  readonly revision: number;
  readonly log: readonly EntryView[];
  /** The part of its election timeout that has passed, from 0 to 1. Null if it cannot campaign. */
  readonly electionTimer: number | null;
  /** The keys that have changed last. The visitor's keys come before the steady writer's. */
  readonly keys: readonly KeyView[];
  /** The leases that end first. */
  readonly leases: readonly LeaseView[];
}

export interface MemberView {
  readonly name: string;
  /** `stopped` means that the process has ended by itself, for the reason in `error`. */
  readonly process: "running" | "frozen" | "killed" | "unplugged" | "stopped";
  readonly error: string;
  readonly isDiskHung: boolean;
  /** The members to which its link is cut. */
  readonly cutFrom: readonly string[];
  /** Null while the process is down or opens its files. */
  readonly raft: RaftView | null;
}

/** A Raft message that a member has sent. */
export interface MessageView {
  readonly from: string;
  readonly to: string;
  readonly kind: "entry" | "confirmation" | "vote" | "heartbeat";
  readonly sentMs: number;
}

/** A text of the playground's own, which the page translates and fills in. */
export interface Hint {
  readonly text: keyof typeof chinese;
  readonly values: Readonly<Record<string, string>>;
}

export type TerminalLine =
  | { readonly kind: "input" | "output" | "error"; readonly text: string }
  | ({ readonly kind: "hint" | "error" } & Hint);

export interface TerminalView {
  readonly name: string;
  /** `reading` means that the running command waits for a line of input. */
  readonly state: "idle" | "running" | "reading";
  readonly lines: readonly TerminalLine[];
}

/** The puts that were sent in half a second. */
export interface BarView {
  readonly longestMs: number;
  readonly state: "succeeded" | "waiting" | "failed";
  readonly hasFault: boolean;
}

/** What has become of the acknowledged writes. Each is counted in at most one field. */
export interface Verdicts {
  found: number;
  missing: number;
  /** The history has the write, but a command has changed or deleted its key since. */
  changed: number;
  /** The key has changed, and the history that could prove the write is compacted. */
  unknown: number;
}

export interface WriterView extends Readonly<Verdicts> {
  readonly isOn: boolean;
  /** True if the latest attempt to read the writes back has failed. */
  readonly isCheckBlocked: boolean;
  readonly acknowledged: number;
  readonly failed: number;
  readonly bars: readonly BarView[];
}

/** The latest change of members or snapshot, while it runs and after it has failed. */
export interface TaskView {
  readonly kind: "add" | "remove" | "save";
  /** Null while the task runs. Then it has the cluster's refusal, or is empty if none came. */
  readonly error: string | null;
}

export interface View {
  readonly nowMs: number;
  readonly members: readonly MemberView[];
  readonly messages: readonly MessageView[];
  /** For the host of each client, the member that has got the latest attempt of its call. */
  readonly contacts: Readonly<Partial<Record<string, string>>>;
  readonly terminals: readonly TerminalView[];
  readonly writer: WriterView;
  readonly task: TaskView | null;
  /** For a run from a link: whether its log equals the original's. Null after a new action. */
  readonly replay: "running" | "equal" | "different" | null;
}

/** The worker answers each request with one `Reply`, and does nothing in between. */
export type Request =
  | { readonly kind: "start"; readonly run: Setup | Recording }
  | { readonly kind: "advance"; readonly byMs: number }
  | { readonly kind: "act"; readonly action: Action }
  | { readonly kind: "step" | "record" };

export interface Reply {
  /** The parts of the view that have changed. */
  readonly changes: Partial<View>;
  readonly recording?: Recording | undefined;
  readonly snapshot?: readonly Uint8Array<ArrayBuffer>[] | undefined;
}

/** The member that leads in the latest term, if it runs. An older leader may not know of it yet. */
export function leaderOf(members: readonly MemberView[]): MemberView | undefined {
  const term = Math.max(...members.map(({ raft }) => raft?.term ?? 0));
  return members.find(
    ({ process, raft }) => process === "running" && raft?.role === "leader" && raft.term === term,
  );
}

/**
 * True if another member has applied changes that this one lacks, and a fault keeps them from it.
 * A sound follower also lacks the newest change, but only while one message is on its way.
 */
export function isStale(member: MemberView, members: readonly MemberView[]): boolean {
  const { raft, process, cutFrom, isDiskHung } = member;
  if (raft === null) return false;
  const leader = leaderOf(members);
  const hasContact = raft.hasLeader && leader !== undefined && !cutFrom.includes(leader.name);
  if (hasContact && process === "running" && !isDiskHung) return false;
  return members.some((other) => (other.raft?.revision ?? 0) > raft.revision);
}
