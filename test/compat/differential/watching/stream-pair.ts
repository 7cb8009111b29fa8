import { parse } from "../../errors/proto-writer.ts";
import { numberIn, type Side } from "../side.ts";
import { Listener } from "./listener.ts";
import { Order } from "./order.ts";
import { type Change, CREATED, readChange, type WatchReply } from "./watch-reply.ts";
import { readWatchSpec, type WatchSpec } from "./watch-spec.ts";

/** Part of a response: an answer as text, or an encoded event. */
type Said = string | Uint8Array;
/** A value for each server, etcd's first. */
export type Both<T> = readonly [T, T];

/** A watcher that exists on both servers. */
interface Watcher {
  readonly spec: WatchSpec;
  readonly from: bigint;
  /** Number of changes in the history that were already checked for events of this watcher. */
  seen: number;
  /** Number of events that it must receive, and of those that both servers have sent. */
  due: number;
  received: number;
  /** It starts before the compacted revision, so the servers will cancel it. */
  isDoomed: boolean;
  isCompacted: boolean;
}

/**
 * Index of the member for the Watch call, and a list to which the changes in etcd's events are
 * added.
 */
export interface StreamOptions {
  readonly member: number;
  /** As `Step.caller`. */
  readonly caller?: string | undefined;
  readonly history?: Change[] | null;
}

/** Lines that describe what each server sent, when that differs. */
export type StreamDifference = Both<readonly string[]>;

/**
 * The watcher id in progress reports for a whole call. Refusals have it as well, and a client may
 * choose it for a watcher.
 */
const NO_WATCHER = -1n;
/** Key under which refusals are kept, apart from the events of a watcher with the id −1. */
const REFUSALS = 1n << 64n;
const SHOWN_MAX = 8;
const OLD_REVISION = "InvalidArgument desc = etcdserver: revision of auth store is old";
const INVALID_TOKEN = "Unauthenticated desc = etcdserver: invalid auth token";

/**
 * A Watch call to each server. Both get the same requests, and each watcher must receive the same
 * events.
 */
export class StreamPair {
  /** True once authentication was enabled after the call began. */
  isOlderThanAuth = false;
  readonly isRoot: boolean;
  readonly #sides: Both<Side>;
  readonly #calls: Both<Listener>;
  readonly #watchers = new Map<bigint, Watcher>();
  /**
   * Parts of responses that were not compared yet, by watcher. There is no fixed order between the
   * watchers of a call.
   */
  readonly #said = new Map<bigint, Both<Said[]>>();
  /** Create requests that etcd has not answered yet. */
  readonly #creating: { readonly spec: WatchSpec; readonly compacted: bigint }[] = [];
  readonly #cancelling = new Set<bigint>();
  /** Number of watchers that were requested, and of those whose answers were compared. */
  #asked = 0;
  #created = 0;
  /** Checks the order of Skein's responses only: etcd's answers may overtake its events. */
  readonly #order = new Order();
  readonly #progress: [bigint, bigint] = [0n, 0n];
  readonly #history: Change[] | null;

  /** `onNews` is called when there is something new to compare. */
  constructor(
    sides: Both<Side>,
    onNews: () => void,
    { member, caller, history = null }: StreamOptions,
  ) {
    this.isRoot = caller === undefined;
    this.#sides = sides;
    this.#history = history;
    const [etcd, skein] = sides.map(
      (side) => new Listener(side.wireOf(member), onNews, side.tokenOf(caller)),
    );
    this.#calls = [etcd!, skein!];
  }

  /** Sends a WatchRequest to both servers. `compacted`: the compacted revision. */
  say(request: Uint8Array, compacted: bigint): void {
    const fields = parse(request);
    const create = fields.get(1)?.[0];
    const cancel = fields.get(2)?.[0];
    if (create instanceof Uint8Array) {
      this.#creating.push({ spec: readWatchSpec(create), compacted });
      this.#asked += 1;
    }
    if (cancel instanceof Uint8Array) {
      const id = numberIn(cancel, 1);
      if (this.#watchers.has(id)) this.#cancelling.add(id);
    }
    for (const call of this.#calls) call.send(request);
  }

  close(): void {
    for (const call of this.#calls) call.close();
  }

  /** True when the servers must answer a progress request at revision `now`. */
  isProgressDue(now: bigint): boolean {
    const watchers = [...this.#watchers.values()];
    return (
      watchers.length > 0 &&
      watchers.every(({ spec, isCompacted }) => {
        return !isCompacted && spec.from <= now;
      })
    );
  }

  get hasWatchers(): boolean {
    return this.#watchers.size > 0;
  }

  /** The revision that each server has reported last. */
  get progress(): Both<bigint> {
    return this.#progress;
  }

  /** True when both servers have answered all create requests. */
  get isAnswered(): boolean {
    return this.#created === this.#asked;
  }

  /** Compares everything that both servers have sent. Returns null, or the first difference. */
  compare(): StreamDifference | null {
    this.#take(0);
    this.#take(1);
    for (const [id, [etcd, skein]] of this.#said) {
      while (etcd.length > 0 && skein.length > 0) {
        if (!this.#agree(etcd[0]!, skein[0]!)) return this.#show(id);
        const said = etcd.shift()!;
        skein.shift();
        if (typeof said !== "string") this.#watchers.get(id)!.received += 1;
        else if (said.startsWith(CREATED)) this.#created += 1;
      }
    }
    return null;
  }

  /** True when both servers have sent all that follows from `history`. */
  isSettled(history: readonly Change[]): boolean {
    if (this.#creating.length > 0 || this.#cancelling.size > 0) return false;
    for (const [etcd, skein] of this.#said.values()) {
      if (etcd.length > 0 || skein.length > 0) return false;
    }
    for (const watcher of this.#watchers.values()) {
      if (watcher.isCompacted) continue;
      if (watcher.isDoomed || watcher.received < dueOf(watcher, history)) return false;
    }
    return true;
  }

  /**
   * To be called when the time is over: returns what only one server has sent, or null when there
   * is nothing.
   */
  leftOver(): StreamDifference | null {
    for (const [id, [etcd, skein]] of this.#said) {
      if (etcd.length > 0 || skein.length > 0) return this.#show(id);
    }
    return null;
  }

  #take(at: 0 | 1): void {
    const call = this.#calls[at];
    for (const reply of call.responses.splice(0)) {
      const broken = at === 1 ? this.#order.check(reply) : null;
      if (reply.answer === "" && reply.events.length === 0) {
        if (reply.id === NO_WATCHER) this.#progress[at] = reply.revision;
        if (at === 1) this.#order.progress(reply.revision);
        continue;
      }
      if (at === 0 && reply.answer !== "") this.#answered(reply);
      const queue = this.#queue(reply.isCreated && reply.isCanceled ? REFUSALS : reply.id, at);
      if (broken !== null) queue.push(broken);
      if (reply.answer !== "") queue.push(reply.answer);
      queue.push(...reply.events);
      if (at === 0) this.#history?.push(...reply.events.map(readChange));
    }
    if (call.status === null) return;
    this.#queue(REFUSALS, at).push(`the call ended: ${call.status}`);
    call.status = null;
  }

  #queue(id: bigint, at: 0 | 1): Said[] {
    let both = this.#said.get(id);
    if (both === undefined) this.#said.set(id, (both = [[], []]));
    return both[at];
  }

  /** Keeps track of the watchers by etcd's answers. */
  #answered({ id, revision, isCreated, isCanceled }: WatchReply): void {
    if (isCreated) {
      const { spec, compacted } = this.#creating.shift()!;
      if (isCanceled) return;
      const from = spec.from === 0n ? revision + 1n : spec.from;
      const isDoomed = from < compacted;
      const counts = { seen: 0, due: 0, received: 0 };
      this.#watchers.set(id, { spec, from, ...counts, isDoomed, isCompacted: false });
    } else if (this.#cancelling.delete(id)) this.#watchers.delete(id);
    else if (this.#watchers.has(id)) this.#watchers.get(id)!.isCompacted = true;
  }

  #agree(etcd: Said, skein: Said): boolean {
    if (typeof etcd === "string" || typeof skein === "string") {
      // The proxy confirms a cancellation itself, with the last revision that the watcher has seen.
      const isCancel = (said: Said): boolean => /^cancelled, at revision \d+$/.test(String(said));
      // Skein does not verify the JWT of a stream that began while authentication was disabled.
      // Such a token is always old, and clients log in again after either error.
      const asInvalid = String(etcd).replace(OLD_REVISION, INVALID_TOKEN);
      if (this.isOlderThanAuth && asInvalid === skein) return true;
      return etcd === skein || (this.#sides[1].isProxied && isCancel(etcd) && isCancel(skein));
    }
    if (Buffer.compare(etcd, skein) === 0) return true;
    return this.#print(0, etcd).join("\n") === this.#print(1, skein).join("\n");
  }

  #print(at: 0 | 1, said: Said): string[] {
    return typeof said === "string" ? [said] : this.#sides[at].print("Event", said);
  }

  #show(id: bigint): StreamDifference {
    const lines = (at: 0 | 1): string[] => [
      id === REFUSALS ? "refused:" : `watcher ${id}:`,
      ...this.#said
        .get(id)!
        [at].slice(0, SHOWN_MAX)
        .flatMap((said) => this.#print(at, said)),
    ];
    return [lines(0), lines(1)];
  }
}

function dueOf(watcher: Watcher, history: readonly Change[]): number {
  for (; watcher.seen < history.length; watcher.seen += 1) {
    const change = history[watcher.seen]!;
    if (change.revision >= watcher.from && watcher.spec.wants(change)) watcher.due += 1;
  }
  return watcher.due;
}
