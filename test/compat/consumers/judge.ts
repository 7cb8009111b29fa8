/**
 * Decides whether consumers have received only what etcd could have given them
 * (docs/design/failover.md#redirects).
 *
 * Two runs are not compared message by message, because etcd's own outcome is partly random. The
 * rules here allow every outcome that etcd can have, and nothing else. The run on etcd is judged by
 * the same rules, so a rule that demands more than etcd does fails there.
 */
import { endOf, eventsOf, openCallsOf, type Round, type Trace } from "./record.ts";

/**
 * etcd ends a stream that requires a leader no sooner than this after its member's last contact
 * with one. The member gives its leader up after at least 9 whole ticks of 100 ms. Then three
 * checks, a second apart, must find no leader. One tick is left for the jitter of those timers.
 */
export const GRACE_MS = 2800;
/** etcd ends all such streams of a member in one loop. This allows for a pause within that loop. */
export const TOGETHER_MS = 150;
/** etcd fails a put that waits for its disk after 7 s. A failure before this has not waited. */
export const PUT_WAIT_MS = 5000;

/** A way in which a consumer was surprised. */
export type Surprise =
  | "crashed"
  | "unasked progress"
  | "false progress"
  | "lost event"
  | "repeated event"
  | "added event"
  | "ended"
  | "ended early"
  | "outlived its leader"
  | "did not move"
  | "call failed";

/** One surprise of one consumer. */
export interface Finding {
  readonly consumer: string;
  readonly surprise: Surprise;
  readonly detail: string;
}

type Found = Iterable<[Surprise, detail: string]>;

/** The first finding of each kind for each consumer. The round has passed if there is none. */
export function judge(round: Round): Finding[] {
  return round.traces.flatMap((trace) => {
    const rules = [judgeKinds, judgeEvents, judgeEnd, judgeMove, judgeCalls];
    const found = rules.flatMap((rule) => [...rule(trace, round)]);
    const first = new Map(found.toReversed());
    return [...first].map(([surprise, detail]) => ({ consumer: trace.name, surprise, detail }));
  });
}

function* judgeKinds(trace: Trace): Found {
  for (const message of trace.messages) {
    if (message.kind === "crashed") yield ["crashed", message.error];
    if (message.kind === "progress" && trace.wantsProgress !== true) {
      yield ["unasked progress", `at revision ${message.revision}`];
    }
  }
}

function* judgeEvents(trace: Trace, round: Round): Found {
  if (trace.topic === undefined) return;
  const history = round.history[trace.topic];
  const due = history.filter((revision) => revision > trace.afterRevision);
  // After a restart of etcd too, the Go client resumes at the revision of the watch's creation, and
  // not after it. Up to 3.5.7, it does the same with the revision of a progress notification.
  const resumesEarly = round.effect === "restarts" && trace.program.startsWith("Go");
  let resumeRevision: number | undefined = trace.afterRevision;
  let next = 0;
  for (const message of trace.messages) {
    if (message.kind === "progress") {
      resumeRevision = trace.program === "Go 3.5.7" ? message.revision : undefined;
      if (message.revision >= (due[next] ?? Infinity)) {
        yield ["false progress", `at revision ${message.revision}, before event ${due[next]}`];
      }
    }
    if (message.kind !== "event") continue;
    const { revision } = message;
    const place = due.indexOf(revision);
    const isExcused = resumesEarly && revision === resumeRevision && history.includes(revision);
    resumeRevision = undefined;
    if (place > next) yield ["lost event", `revision ${due[next]}`];
    if (place >= next) next = place + 1;
    else if (!isExcused) {
      yield [place < 0 ? "added event" : "repeated event", `revision ${revision}`];
    }
  }
  if (next < due.length && endOf(trace) === undefined) {
    yield ["lost event", `revision ${due[next]} never came`];
  }
}

function* judgeEnd(trace: Trace, round: Round): Found {
  const end = endOf(trace);
  if (end === undefined) {
    if (mustHearNoLeader(trace, round)) yield ["outlived its leader", "it did not end"];
    return;
  }
  // A session does not say why it has ended.
  const saysNoLeader = trace.kind === "session" || end.error.includes("no leader");
  const lacksLeader = trace.requiresLeader === true && saysNoLeader;
  if (round.effect === "restarts") {
    // A resumed stream can meet an election, or ask for a revision before the compaction.
    const isBehind = (each: Trace) =>
      (eventsOf(each).at(-1) ?? each.afterRevision) < round.compactRevision;
    const isCompacted = end.error.includes("compacted") && sharersOf(trace, round).some(isBehind);
    if (!lacksLeader && !isCompacted && trace.kind !== "bare") yield ["ended", end.error];
    return;
  }
  // This is an upper bound of the member's time without contact. A slow machine and TCP's back-off
  // only raise it, so they cannot make an end look early.
  const silentMs = Math.min(end.atMs, round.recoveredMs) - round.contactMs;
  if (!lacksLeader || round.effect === "none") yield ["ended", end.error];
  else if (silentMs < GRACE_MS) yield ["ended early", `after at most ${silentMs} ms of silence`];
  else if (outlivedByBareStreams(trace, round, end.atMs)) {
    yield ["ended early", "its member still kept an old stream"];
  }
}

/**
 * The consumers that may share one watcher of the server with `trace`. etcd's proxy joins the
 * watchers of the same keys, and resumes them all at the position of the oldest.
 */
function sharersOf(trace: Trace, { traces }: Round): Trace[] {
  if (trace.route.proxy !== "etcd") return [trace];
  return traces.filter(
    ({ topic, route }) =>
      topic === trace.topic && route.proxy === "etcd" && route.endpoints === trace.route.endpoints,
  );
}

/**
 * The moment at which etcd ends its streams is random within two seconds, but it is the same for
 * all streams of a member. So an end is early if each member that the consumer can reach has
 * answered, on its bare stream, a question that was asked after that end. No delay can feign that.
 */
function outlivedByBareStreams({ route }: Trace, { traces }: Round, endMs: number): boolean {
  return traces
    .filter(({ kind }) => kind === "bare")
    .filter((bare) => route.endpoints === "all" || bare.route.endpoints === "one")
    .every(({ messages }) =>
      messages.some((each) => each.kind === "alive" && each.askedMs > endMs + TOGETHER_MS),
    );
}

function mustHearNoLeader({ requiresLeader, route }: Trace, { effect }: Round): boolean {
  if (requiresLeader !== true || route.proxy !== undefined) return false;
  return effect === "lost quorum" || (effect === "long cut" && route.endpoints === "one");
}

function* judgeMove(trace: Trace, round: Round): Found {
  if (round.server !== "skein" || round.effect !== "long cut" || trace.mustMove !== true) return;
  if (!wasServed(trace, round)) yield ["did not move", endOf(trace)?.error ?? "it was silent"];
}

/** Whether a watcher has received an event that was written and delivered during the fault. */
export function wasServed({ messages }: Trace, { faultRevision, healedMs }: Round): boolean {
  return messages.some(
    (each) => each.kind === "event" && each.revision > faultRevision && each.atMs < healedMs,
  );
}

function* judgeCalls(trace: Trace, { healedMs }: Round): Found {
  for (const message of trace.messages) {
    if (message.kind !== "failed") continue;
    const waitMs = message.atMs - message.sentMs;
    if (trace.kind === "puts" && waitMs >= PUT_WAIT_MS) continue;
    yield ["call failed", `after ${waitMs} ms: ${message.error}`];
  }
  if (openCallsOf(trace, healedMs) > 0) yield ["call failed", "it was never answered"];
}
