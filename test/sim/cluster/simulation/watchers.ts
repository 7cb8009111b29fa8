import type { Prng } from "../../../../src/base/prng.ts";
import {
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeWatchRequestToBytes,
} from "../../../../src/proto/gen/etcdserverpb.ts";
import type { VirtualClock } from "../../../../src/sim/world/clock.ts";
import type { Tally } from "../../seeds/tally.ts";
import { isWanted, type Watched, WatchJudge } from "../../watch/judge.ts";
import type { Calls, Stream } from "./calls.ts";
import type { Chronicle } from "./chronicle.ts";
import type { Surroundings } from "./clients.ts";
import { utf8 } from "./keys.ts";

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
  readonly judge: WatchJudge;
  stream: Stream | null;
}

/** Watchers that change between members. Each continues from where it was. */
export class Watchers {
  readonly #clock: VirtualClock;
  readonly #calls: Calls;
  readonly #chronicle: Chronicle;
  readonly #prng: Prng;
  readonly #tally: Tally;
  readonly #watchers: Watcher[] = [];

  constructor({ clock, calls, chronicle, prng, tally }: Surroundings) {
    this.#clock = clock;
    this.#calls = calls;
    this.#chronicle = chronicle;
    this.#prng = prng;
    this.#tally = tally;
  }

  /** Adds a watcher that starts with the next event or in the past. */
  add(): void {
    const watched = WATCHED[this.#prng.below(WATCHED.length)]!;
    const past = this.#chronicle.shown - this.#prng.below(PAST_REVISIONS);
    const from = this.#prng.chance(0.3) ? 0 : Math.max(1, past);
    const watcher = { judge: new WatchJudge(watched, from), stream: null };
    this.#watchers.push(watcher);
    this.#open(watcher);
    this.#think(watcher);
  }

  /** True when all watchers have received all events. */
  get areThrough(): boolean {
    const { events } = this.#chronicle.ledger;
    return this.#watchers.every(({ judge }) => {
      const last = events.findLast((event) => isWanted(judge.watched, event))?.revision ?? 0;
      return judge.next > last;
    });
  }

  /** Checks the events that the watchers have received, and returns the problems. */
  check(): readonly string[] {
    const { ledger } = this.#chronicle;
    return this.#watchers.flatMap(({ judge }, at) => {
      this.#tally.count("watch events", judge.events);
      this.#tally.count("watch compacted", judge.compactions);
      this.#tally.count("watch progress", judge.reports);
      return judge.check(ledger, ledger.complete).map((problem) => `watcher ${at}: ${problem}`);
    });
  }

  #think(watcher: Watcher): void {
    this.#clock.startTimer(THINK_MS * (0.5 + this.#prng.float()), () => {
      if (this.#prng.chance(MOVE_CHANCE)) watcher.stream?.end();
      this.#think(watcher);
    });
  }

  #open(watcher: Watcher): void {
    const { judge } = watcher;
    const { key, end, prevKv, without } = judge.watched;
    judge.began();
    const value = {
      ...createWatchCreateRequest(),
      prevKv,
      progressNotify: true,
      key: utf8(key),
      rangeEnd: utf8(end ?? ""),
      startRevision: judge.next,
      filters: without === null ? [] : [without === "put" ? 0 : 1],
    };
    const request = encodeWatchRequestToBytes({
      requestUnion: { case: "createRequest", value },
    });
    const onMessage = (bytes: Uint8Array): void => {
      const told = judge.take(decodeWatchResponse(bytes, 0, bytes.length));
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
