import type { Side } from "../side.ts";
import { encode, type Fields, NOWHERE, type Revisions } from "../schema.ts";
import type { Step } from "../steps.ts";
import { type Both, StreamPair, type StreamOptions, type StreamDifference } from "./stream-pair.ts";
import { Notifier } from "./notifier.ts";
import type { Change } from "./watch-reply.ts";

/**
 * Interval for repeating a progress request, in ms. Skein skips the answer for a client that has
 * not read everything yet.
 */
const ASK_AGAIN_MS = 100;
const EVERYTHING: Fields = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) };
const PROGRESS = encode("Watch", { progress: {} }, NOWHERE);
const REFUSED = encode("Watch", { create: { key: Uint8Array.of(0), start: -1n } }, NOWHERE);
/** Longest wait for any state, in ms. */
const PATIENCE_MS = 10_000;

/** All Watch calls to the two servers, and the events that their watchers must receive. */
export class Watching {
  /**
   * How often neither server sent an event that is in etcd's history. Either this test is wrong or
   * both servers are.
   */
  silent = 0;
  readonly #sides: Both<Side>;
  readonly #news = new Notifier();
  /**
   * A watcher of all keys from the first revision on, at each member. They stay open for all
   * programs, and are replaced when authentication is enabled.
   */
  #always: readonly StreamPair[];
  /** All changes, as etcd has sent them to the first of these watchers. */
  readonly #history: Change[] = [];
  #streams: (StreamPair | undefined)[] = [];
  #probes: readonly StreamPair[] = [];
  /** True when a new watcher may not have caught up yet. No response shows that. */
  #isUnsure = false;

  constructor(sides: Both<Side>) {
    this.#sides = sides;
    this.#always = this.#watchEverything();
  }

  /**
   * Runs `ask`, which may revoke permissions. First closes the calls whose watchers could lose
   * theirs: those of other users than root, or all of them if `enablesAuth`.
   */
  async withoutRevoked(
    enablesAuth: boolean,
    revisions: Revisions,
    ask: () => Promise<StreamDifference | null>,
  ): Promise<StreamDifference | null> {
    const before = await this.settle(revisions);
    if (before !== null) return before;
    for (const [at, stream] of this.#streams.entries()) {
      if (stream?.hasWatchers !== true || (stream.isRoot && !enablesAuth)) continue;
      stream.close();
      this.#streams[at] = undefined;
    }
    if (!enablesAuth) return ask();
    for (const stream of this.#always) stream.close();
    const unlike = await ask();
    this.#always = this.#watchEverything();
    return unlike ?? this.settle(revisions);
  }

  /**
   * To be called at the end of a program: waits until both servers have sent everything, and closes
   * the program's calls. Returns null, or the difference.
   */
  async end(revisions: Revisions): Promise<StreamDifference | null> {
    const streams = this.#streams.filter((stream) => stream !== undefined);
    const unlike = await this.settle(revisions);
    const isSame = (): boolean => streams.every(({ progress: [etcd, skein] }) => etcd === skein);
    if (unlike === null) await this.#until(isSame);
    for (const stream of streams) stream.close();
    this.#streams = [];
    const other = streams.find(({ progress: [etcd, skein] }) => etcd !== skein);
    return unlike ?? (other === undefined ? null : progressOf(other));
  }

  /**
   * Sends a message on one of the program's Watch calls and waits for the answer. Returns null, or
   * the difference.
   */
  async say(step: Step, revisions: Revisions): Promise<StreamDifference | null> {
    const { fields, stream: at = 0, member = 0 } = step;
    const stream = (this.#streams[at] ??= this.#open({ member, caller: step.caller }));
    const bytes = encode("Watch", fields, { ...NOWHERE, ...revisions });
    if ("create" in fields) {
      stream.say(bytes, revisions.compacted);
      this.#isUnsure = true;
      return this.#until(() => stream.isAnswered);
    }
    if ("cancel" in fields) {
      const before = await this.settle(revisions);
      stream.say(bytes, revisions.compacted);
      return before ?? this.settle(revisions);
    }
    // This request arrives while events are still being sent; those in `#requestProgress` come
    // after them.
    stream.say(bytes, revisions.compacted);
    const before = await this.settleSurely(revisions);
    return before ?? this.#requestProgress(stream, revisions);
  }

  /** Waits until all watchers have received all events. Returns null, or the difference. */
  settle({ now }: Revisions): Promise<StreamDifference | null> {
    return this.#until((streams) => {
      const isRecorded = now === 1n || (this.#history.at(-1)?.revision ?? 0n) >= now;
      return isRecorded && streams.every((stream) => stream.isSettled(this.#history));
    });
  }

  /**
   * Like `settle`, but also waits for watchers without events to catch up. etcd processes all
   * watchers that lag behind together, so they are done when one that was created last has received
   * its event.
   */
  async settleSurely(revisions: Revisions): Promise<StreamDifference | null> {
    const before = await this.settle(revisions);
    if (before !== null || !this.#isUnsure || revisions.now === 1n) return before;
    this.#isUnsure = false;
    const create = { ...EVERYTHING, start: revisions.now };
    this.#probes = this.#members((member) => {
      const probe = this.#open({ member });
      probe.say(encode("Watch", { create }, NOWHERE), revisions.compacted);
      return probe;
    });
    const unlike = await this.settle(revisions);
    for (const probe of this.#probes) probe.close();
    this.#probes = [];
    return unlike;
  }

  async #requestProgress(
    stream: StreamPair,
    revisions: Revisions,
  ): Promise<StreamDifference | null> {
    const isDue = stream.isProgressDue(revisions.now);
    // Not compared for equality with `now`: the answer to Campaign may have a lower revision than
    // the value it has written.
    const hasBoth = (): boolean => {
      const [etcd, skein] = stream.progress;
      return etcd === skein && etcd >= revisions.now;
    };
    const endMs = performance.now() + PATIENCE_MS;
    do {
      stream.say(PROGRESS, revisions.compacted);
      // The answer to this refused request comes after all that was sent before.
      stream.say(REFUSED, revisions.compacted);
      const refusal = await this.#until(() => stream.isAnswered);
      if (refusal !== null || !isDue) return refusal;
      const unlike = await this.#until(hasBoth, ASK_AGAIN_MS);
      if (unlike !== null || hasBoth()) return unlike;
    } while (performance.now() < endMs);
    return progressOf(stream);
  }

  /** Call after a successful AuthEnable. */
  authEnabled(): void {
    for (const stream of this.#streams) if (stream !== undefined) stream.isOlderThanAuth = true;
  }

  /** Opens a watcher of all keys at each member, which continues the history. */
  #watchEverything(): readonly StreamPair[] {
    const start = (this.#history.at(-1)?.revision ?? 0n) + 1n;
    const create = encode("Watch", { create: { ...EVERYTHING, start, prev_kv: true } }, NOWHERE);
    return this.#members((member) => {
      const stream = this.#open(member === 0 ? { member, history: this.#history } : { member });
      stream.say(create, -1n);
      return stream;
    });
  }

  #open(options: StreamOptions): StreamPair {
    return new StreamPair(this.#sides, () => this.#news.ring(), options);
  }

  #members(make: (member: number) => StreamPair): readonly StreamPair[] {
    return Array.from({ length: this.#sides[0].size }, (_, member) => make(member));
  }

  /**
   * Compares what the servers send until `isOver` returns true. Returns null, or the difference;
   * after the time limit, also what only one of them has sent.
   */
  async #until(
    isOver: (streams: readonly StreamPair[]) => boolean,
    limitMs = PATIENCE_MS,
  ): Promise<StreamDifference | null> {
    const programs = this.#streams.filter((stream) => stream !== undefined);
    const streams = [...this.#always, ...programs, ...this.#probes];
    const endMs = performance.now() + limitMs;
    for (;;) {
      for (const stream of streams) {
        const unlike = stream.compare();
        if (unlike !== null) return unlike;
      }
      if (isOver(streams)) return null;
      const leftMs = endMs - performance.now();
      if (leftMs <= 0) break;
      await this.#news.wait(leftMs);
    }
    if (limitMs < PATIENCE_MS) return null;
    for (const stream of streams) {
      const unlike = stream.leftOver();
      if (unlike !== null) return unlike;
    }
    this.silent += 1;
    return null;
  }
}

function progressOf({ progress: [etcd, skein] }: StreamPair): StreamDifference {
  return [[`progress at ${etcd}`], [`progress at ${skein}`]];
}
