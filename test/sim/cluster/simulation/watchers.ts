import type { Prng } from "../../../../src/base/prng.ts";
import { utf8 } from "../../../../src/base/testing/bytes.ts";
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequestToBytes,
} from "../../../../src/proto/gen/etcdserverpb.ts";
import type { VirtualClock } from "../../../../src/sim/world/clock.ts";
import type { Tally } from "../../seeds/tally.ts";
import { isWanted, type Watched, WatchChecker } from "../../watch/checker.ts";
import type { Calls, Stream } from "./calls.ts";
import type { HistoryChecker } from "./history-checker.ts";
import type { ClientContext } from "./clients.ts";

/** How often a watcher may change to another member, in ms, and how likely it does so each time. */
const THINK_MS = 500;
const MOVE_CHANCE = 0.1;
const PAST_REVISIONS = 20;
const WATCHED: readonly Watched[] = [
  { key: "k", end: "m", prevKv: true, without: null },
  { key: "k", end: "l", prevKv: false, without: null },
  { key: "k3", end: null, prevKv: true, without: null },
  { key: "l", end: "m", prevKv: false, without: "put" },
];

interface Watcher {
  readonly watchChecker: WatchChecker;
  stream: Stream | null;
}

/** Watchers that change between members. Each continues from where it was. */
export class Watchers {
  readonly #clock: VirtualClock;
  readonly #calls: Calls;
  readonly #checker: HistoryChecker;
  readonly #prng: Prng;
  readonly #tally: Tally;
  readonly #watchers: Watcher[] = [];

  constructor({ clock, calls, checker, prng, tally }: ClientContext) {
    this.#clock = clock;
    this.#calls = calls;
    this.#checker = checker;
    this.#prng = prng;
    this.#tally = tally;
  }

  /** Adds a watcher that starts with the next event or in the past. */
  add(): void {
    const watched = WATCHED[this.#prng.below(WATCHED.length)]!;
    const past = this.#checker.shown - this.#prng.below(PAST_REVISIONS);
    const from = this.#prng.chance(0.3) ? 0 : Math.max(1, past);
    const watcher = { watchChecker: new WatchChecker(watched, from), stream: null };
    this.#watchers.push(watcher);
    this.#open(watcher);
    this.#think(watcher);
  }

  /** True when all watchers have received all events. */
  get areThrough(): boolean {
    const { events } = this.#checker.ledger;
    return this.#watchers.every(({ watchChecker }) => {
      const last = events.findLast((event) => isWanted(watchChecker.watched, event))?.revision ?? 0;
      return watchChecker.next > last;
    });
  }

  /** Checks the events that the watchers have received, and returns the problems. */
  check(): readonly string[] {
    const { ledger } = this.#checker;
    return this.#watchers.flatMap(({ watchChecker }, at) => {
      this.#tally.count("watch events", watchChecker.events);
      this.#tally.count("watch compacted", watchChecker.compactions);
      this.#tally.count("watch progress", watchChecker.reports);
      return watchChecker
        .check(ledger, ledger.complete)
        .map((problem) => `watcher ${at}: ${problem}`);
    });
  }

  #think(watcher: Watcher): void {
    this.#clock.startTimer(THINK_MS * (0.5 + this.#prng.float()), () => {
      if (this.#prng.chance(MOVE_CHANCE)) watcher.stream?.end();
      this.#think(watcher);
    });
  }

  #open(watcher: Watcher): void {
    const { watchChecker } = watcher;
    const { key, end, prevKv, without } = watchChecker.watched;
    watchChecker.began();
    const value = {
      ...createWatchCreateRequest(),
      prevKv,
      progressNotify: true,
      key: utf8(key),
      rangeEnd: utf8(end ?? ""),
      startRevision: watchChecker.next,
      filters: without === null ? [] : [without === "put" ? 0 : 1],
    };
    const request = encodeWatchRequestToBytes({
      requestUnion: { case: "createRequest", value },
    });
    const onMessage = (bytes: Uint8Array): void => {
      const told = watchChecker.take(decodeWatchResponse(bytes, 0, bytes.length));
      if (told === "compacted") stream.end();
    };
    const onEnd = (): void => {
      this.#tally.count("watch resumed");
      this.#clock.startTimer(THINK_MS * this.#prng.float(), () => this.#open(watcher));
    };
    const patienceMs = Number.POSITIVE_INFINITY;
    const stream = this.#calls.stream("Watch/Watch", request, { onMessage, onEnd, patienceMs });
    watcher.stream = stream;
  }
}
