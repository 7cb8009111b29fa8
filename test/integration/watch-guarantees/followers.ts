import { type ClientHttp2Session, connect } from "node:http2";
import type { Prng } from "../../../src/base/prng.ts";
import { decodeWatchResponse, type WatchResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { MessageStream } from "../../compat/watch/message-stream.ts";
import { createRequest, progressRequest, WATCH_PATH } from "../../compat/watch/watch-call.ts";
import { isWanted, type Watched } from "../../sim/watch/checker.ts";
import { hashEvent, type LedgerEvent, type WatchLedger } from "../../sim/watch/ledger.ts";
import { keyOf, PREFIX, PREFIX_END } from "./writers.ts";

/**
 * The watcher of every 16th revision follows ten keys instead of one, and that of every 1024th all
 * keys.
 */
const TENS_EVERY = 16;
const ALL_EVERY = 1024;
/** Number of responses after which a progress report is requested. */
const ASK_EVERY = 1000;
const POLL_MS = 20;
/** A stream that has received no event for this long, and is not at the end, has failed. */
const SILENCE_MAX_MS = 120_000;

/** A watcher that starts at some revision. Its events are only kept as their number and a hash. */
interface Follower {
  readonly watched: Watched;
  readonly from: number;
  events: number;
  hash: number;
  last: number;
}

/** A progress report, with the number of events that each watcher had received by then. */
interface Report {
  readonly revision: number;
  readonly events: readonly number[];
}

/** Several watchers on one stream. */
export class FollowerStream {
  readonly followers: Follower[] = [];
  readonly problems: string[] = [];
  readonly reports: Report[] = [];
  /** Number of events that all of them have received. */
  events = 0;
  #session: ClientHttp2Session | null = null;
  #call: MessageStream | null = null;
  #responses = 0;

  /** Adds a watcher that starts at `revision`, of a key that was changed there. */
  add(revision: number, ledger: WatchLedger, prng: Prng): void {
    const first = ledger.startOf(revision);
    const { key } = ledger.events[prng.between(first, ledger.startOf(revision + 1) - 1)]!;
    const options = { prevKv: false, without: null };
    if (revision % ALL_EVERY === 0) {
      this.addForAll(revision);
      return;
    }
    let watched: Watched = { key, end: null, ...options };
    if (revision % TENS_EVERY === 0) {
      const number = Number(key.slice(PREFIX.length));
      watched = { key: keyOf(number), end: keyOf(number + 10), ...options };
    }
    this.followers.push({ watched, from: revision, events: 0, hash: 0, last: 0 });
  }

  /** Adds a watcher of all keys that starts at `revision`. */
  addForAll(revision: number): void {
    const watched = { key: PREFIX, end: PREFIX_END, prevKv: false, without: null };
    this.followers.push({ watched, from: revision, events: 0, hash: 0, last: 0 });
  }

  /** Opens the stream and creates the watchers. */
  open(endpoint: string): void {
    const session = connect(`http://${endpoint}`, { settings: { initialWindowSize: 1 << 20 } });
    session.on("error", () => {});
    session.on("connect", () => session.setLocalWindowSize(1 << 22));
    this.#session = session;
    const call = new MessageStream(session, WATCH_PATH, (bytes) => {
      this.#take(decodeWatchResponse(bytes, 0, bytes.length));
    });
    this.#call = call;
    this.followers.forEach(({ watched, from }, at) => {
      const range = watched.end === null ? {} : { rangeEnd: watched.end };
      const request = { key: watched.key, ...range, startRevision: from, watchId: at + 1 };
      call.send(createRequest(request));
    });
  }

  /** The revision of the last progress report. */
  get reached(): number {
    return this.reports.at(-1)?.revision ?? 0;
  }

  /** Waits for a progress report of `revision` or later. @throws Error when none comes. */
  async reaches(revision: number): Promise<void> {
    let told = this.events;
    let toldMs = performance.now();
    while (this.reached < revision) {
      // The time limit starts again with each event, since the machine may need long for millions
      // of them.
      if (this.events > told) {
        told = this.events;
        toldMs = performance.now();
      }
      const { status } = this.#call!;
      if (performance.now() - toldMs > SILENCE_MAX_MS || status !== null) {
        const where = `it is at ${this.reached} after ${told} events, status ${status}`;
        throw new Error(`a stream did not get to revision ${revision}: ${where}`);
      }
      this.#call!.send(progressRequest());
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  /**
   * Compares the events of each watcher with what was written, and checks the progress reports.
   * Returns the problems.
   */
  check(ledger: WatchLedger, byKey: ReadonlyMap<string, readonly LedgerEvent[]>): string[] {
    this.#session?.destroy();
    this.followers.forEach((follower, at) => {
      const { watched, from } = follower;
      const events =
        watched.end === null
          ? byKey.get(watched.key)!.filter(({ revision }) => revision >= from)
          : ledger.events.slice(ledger.startOf(from)).filter((event) => isWanted(watched, event));
      let hash = 0;
      for (const event of events) hash = chain(hash, event.hash);
      const who = `${watched.key} from revision ${from} on`;
      if (events.length !== follower.events || hash !== follower.hash) {
        this.problems.push(`${who}: ${follower.events} events, not the ${events.length} written`);
      }
      for (const report of this.reports) {
        const told = events[report.events[at]!];
        if (told === undefined || told.revision > report.revision) continue;
        this.problems.push(`${who}: ${told.revision} after progress of ${report.revision}`);
      }
    });
    return this.problems;
  }

  #take({ watchId, created, canceled, events, header }: WatchResponse): void {
    if (canceled) this.problems.push(`follower ${watchId} was cancelled`);
    if (created || canceled) return;
    if (events.length === 0) {
      const counts = this.followers.map((follower) => follower.events);
      this.reports.push({ revision: header!.revision, events: counts });
      return;
    }
    const follower = this.followers[Number(watchId) - 1]!;
    if (events[0]!.kv!.modRevision === follower.last) {
      this.problems.push(`revision ${follower.last} came in two responses`);
    }
    for (const event of events) follower.hash = chain(follower.hash, hashEvent(event));
    follower.events += events.length;
    this.events += events.length;
    follower.last = events.at(-1)!.kv!.modRevision;
    this.#responses += 1;
    if (this.#responses % ASK_EVERY === 0) this.#call?.send(progressRequest());
  }
}

/** Adds an element to the hash of a sequence. */
function chain(hash: number, next: number): number {
  return (Math.imul(hash, 0x01000193) + next) | 0;
}
