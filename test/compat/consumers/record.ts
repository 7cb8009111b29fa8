/** What the consumers have received in one fault on one server. All times are in Unix ms. */

/** The watchers of one topic watch the same prefix. Each put goes to a new key below it. */
export const TOPICS = ["busy", "newest", "old", "quiet", "bulk"] as const;
/**
 * - `busy` is written throughout the fault.
 * - `newest` has the store's newest change when the fault begins.
 * - `old` has its last change before the compaction.
 * - `quiet` has no change before the fault.
 * - `bulk` gets a megabyte just before the fault.
 */
export type Topic = (typeof TOPICS)[number];

/** Something that a consumer has received or done. A call is identified by its `sentMs`. */
export type Message = { readonly atMs: number } & (
  | { readonly kind: "started" }
  | { readonly kind: "event" | "progress"; readonly revision: number }
  | { readonly kind: "ended" | "crashed"; readonly error: string }
  | { readonly kind: "alive"; readonly askedMs: number }
  | { readonly kind: "sent" | "answered"; readonly sentMs: number }
  | { readonly kind: "failed"; readonly sentMs: number; readonly error: string }
);

/** The programs and libraries that consume. */
export type Program = "Go 3.5.7" | "Go 3.7" | "etcdctl" | "Skein's client" | "JSON gateway";

/** How a consumer reaches the cluster. */
export interface Route {
  readonly proxy?: "skein" | "etcd";
  /** The endpoints of the consumer, or of its proxy. The one endpoint is the sick member. */
  readonly endpoints: "one" | "all";
}

/** A watcher, a session or a source of calls, with the facts that decide what it may receive. */
export interface Consumer {
  readonly name: string;
  /**
   * Each member has one `bare` stream, which requires a leader and is never redirected. Its route
   * has one endpoint if it is at the sick member. It reports each answered question as "alive".
   */
  readonly kind: "watch" | "session" | "gets" | "puts" | "bare";
  readonly program: Program;
  readonly route: Route;
  readonly requiresLeader?: boolean;
  readonly topic?: Topic;
  /** The watcher has `progress_notify`, or its stream requests progress. */
  readonly wantsProgress?: boolean;
  /** On Skein, the watcher must get events while the sick member is cut off for long. */
  readonly mustMove?: boolean;
}

/** A consumer, and all that it has received. */
export interface Trace extends Consumer {
  /** The store's revision when the consumer started. A watcher is due each later event. */
  readonly afterRevision: number;
  readonly messages: Message[];
}

/** What a fault does to the streams of etcd. */
export type Effect =
  /** Nothing, because every member keeps its leader. */
  | "none"
  /** The sick member loses its leader, and may find one in time to keep its streams. */
  | "hiccup"
  /** The sick member loses its leader for long, while the others go on. */
  | "long cut"
  | "lost quorum"
  /** Every stream breaks, and its client resumes it. */
  | "restarts";

/** One fault on one server. */
export interface Round {
  readonly server: "skein" | "etcd";
  readonly fault: string;
  readonly effect: Effect;
  /** When the last linearizable read before the fault was sent to the sick member. */
  readonly contactMs: number;
  /** When the fault began to be healed. */
  readonly healedMs: number;
  /** When the sick member had answered a linearizable read again. */
  readonly recoveredMs: number;
  readonly compactRevision: number;
  /** The store's revision when the fault began. */
  readonly faultRevision: number;
  /** The revisions of all puts of each topic, in order. They are from a range, not from a watch. */
  readonly history: Readonly<Record<Topic, readonly number[]>>;
  readonly traces: readonly Trace[];
}

/** The revisions of the events that a consumer has received, in their order. */
export function eventsOf({ messages }: Trace): number[] {
  return messages.flatMap((message) => (message.kind === "event" ? [message.revision] : []));
}

/** The message that has ended a watch or a session. */
export function endOf({ messages }: Trace): { atMs: number; error: string } | undefined {
  return messages.flatMap((message) => (message.kind === "ended" ? [message] : []))[0];
}

/** The number of calls that were sent up to `untilMs`, and have neither an answer nor an error. */
export function openCallsOf({ messages }: Trace, untilMs: number): number {
  const ofCalls = messages.filter((message) => "sentMs" in message && message.sentMs <= untilMs);
  const sent = ofCalls.filter(({ kind }) => kind === "sent").length;
  const settled = ofCalls.length - sent;
  return sent - settled;
}
