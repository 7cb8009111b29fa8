import { mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import type { Watched } from "../../sim/watch/checker.ts";
import { type LedgerEvent, WatchLedger } from "../../sim/watch/ledger.ts";
import { freePort, ServerProcess } from "../server-process.ts";
import { FollowerStream } from "./followers.ts";
import { Observer, type ObserverOptions } from "./observer.ts";
import { keyOf, PREFIX, PREFIX_END, Writers } from "./writers.ts";

const FLAGS = ["--watch-progress-notify-interval=100ms"];
/**
 * Number of acknowledged writes between two compactions, and the most revisions that one leaves.
 */
const COMPACT_EVERY = 700;
const COMPACT_LEAVES_MAX = 300;
const POLL_MS = 20;
/** An observer that has not received everything within this time never will. */
const LIMIT_MS = 60_000;
const STREAMS = 4;
/**
 * Number of watchers of all keys in each batch. They start at one of the last `RECENT_REVISIONS`
 * revisions.
 */
const RECENT_FOLLOWERS = 200;
const RECENT_REVISIONS = 200;
/**
 * While old events are being read, a write may only begin when the watchers have received this many
 * events for each write before. One write causes about a third as many events. Otherwise the
 * history would grow faster than a busy machine can read it, and no watcher would reach its end.
 */
const EVENTS_PER_WRITE = 1000;

/** The size of a campaign. */
export interface CampaignSize {
  readonly keys: number;
  /**
   * How often the server is killed under load, and the number of acknowledged writes before each
   * kill.
   */
  readonly lives: number;
  readonly acksPerLife: number;
  /** Number of events that are written at the end and not compacted. */
  readonly history: number;
  /** Number of revisions of this history at which watchers start. */
  readonly resumes: number;
  readonly followersPerStream: number;
}

/**
 * Number of times that each thing has happened. If one of them is 0, the campaign has not tested
 * it.
 */
export interface CampaignCounts {
  kills: number;
  compactions: number;
  events: number;
  reconnects: number;
  compactedWatchers: number;
  progressReports: number;
  resumedRevisions: number;
  resumedEvents: number;
}

/** A server that is killed and started again, with clients that write and clients that watch. */
export class Campaign {
  readonly counts: CampaignCounts = {
    kills: 0,
    compactions: 0,
    events: 0,
    reconnects: 0,
    compactedWatchers: 0,
    progressReports: 0,
    resumedRevisions: 0,
    resumedEvents: 0,
  };
  readonly #size: CampaignSize;
  readonly #prng: Prng;
  readonly #ledger = new WatchLedger();
  readonly #writers: Writers;
  readonly #observers: readonly Observer[];
  readonly #dataDir = mkdtempSync(path.join(os.tmpdir(), "skein-watch-"));
  #server: ServerProcess | null = null;

  constructor(seed: number, size: CampaignSize) {
    this.#size = size;
    this.#prng = new Prng(seed);
    this.#writers = new Writers(this.#ledger, this.#prng.fork(), size.keys);
    this.#observers = observersOf(size).map((one) => new Observer(one, this.#prng.fork()));
  }

  /** Runs the campaign and returns all problems. */
  async run(): Promise<string[]> {
    try {
      const port = await freePort();
      for (let life = 0; life < this.#size.lives; life += 1) {
        await this.#start(port);
        await this.#liveAndDie();
      }
      await this.#start(port);
      await this.#writeHistory();
      const problems = await this.#judgeObservers();
      return problems.length > 0 ? problems : await this.#resumeEverywhere();
    } finally {
      for (const observer of this.#observers) observer.disconnect();
      await this.#server?.end("SIGKILL");
      rmSync(this.#dataDir, { recursive: true, force: true });
    }
  }

  async #start(port: number): Promise<void> {
    this.#server = await ServerProcess.start(this.#dataDir, port, FLAGS);
    await this.#writers.resolve(this.#server.endpoint);
    for (const observer of this.#observers) observer.connect(this.#server.endpoint);
  }

  /** Writes and compacts, and kills the server after some time. */
  async #liveAndDie(): Promise<void> {
    const server = this.#server!;
    const client = new Client({ endpoints: [server.endpoint], timeoutMs: Infinity });
    const ends: Promise<void>[] = [];
    let acks = 0;
    const onAck = (): void => {
      acks += 1;
      if (acks % COMPACT_EVERY === 0) void this.#compact(client);
      if (acks !== this.#size.acksPerLife) return;
      this.counts.kills += 1;
      ends.push(server.end("SIGKILL"));
    };
    await this.#writers.write(server.endpoint, Infinity, { onAck });
    await Promise.all(ends);
    client.close();
  }

  /**
   * Compacts only revisions whose changes are known; after a kill, the others may have to be read
   * from the server.
   */
  async #compact(client: Client): Promise<void> {
    const revision = this.#ledger.complete - this.#prng.below(COMPACT_LEAVES_MAX);
    if (revision <= this.#ledger.compacted) return;
    this.#ledger.compacted = revision;
    try {
      await client.kv.compact(revision);
    } catch {
      // The server was killed; the compaction may have happened.
      return;
    }
    this.counts.compactions += 1;
    for (const observer of this.#observers) observer.compacted(revision);
  }

  async #writeHistory(): Promise<void> {
    const ledger = this.#ledger;
    const wanted = ledger.events.length + this.#size.history;
    const onAck = (): void => {
      if (ledger.events.length >= wanted) this.#writers.stop();
    };
    await this.#writers.write(this.#server!.endpoint, Infinity, { onAck });
  }

  /**
   * Waits until all observers have received everything. Then compares their events with what was
   * written.
   */
  async #judgeObservers(): Promise<string[]> {
    const last = this.#ledger.complete;
    const deadlineMs = performance.now() + LIMIT_MS;
    const isBehind = ({ watchChecker }: Observer): boolean => watchChecker.next <= last;
    for (const observer of this.#observers) {
      while (isBehind(observer) && performance.now() < deadlineMs) {
        observer.readOn();
        observer.requestProgress();
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      }
    }
    return this.#observers.flatMap((observer, at) => {
      const { watchChecker, resumes } = observer;
      observer.disconnect();
      this.counts.events += watchChecker.events;
      this.counts.reconnects += resumes;
      this.counts.compactedWatchers += watchChecker.compactions;
      this.counts.progressReports += watchChecker.reports;
      const late = isBehind(observer) ? [`stands at ${watchChecker.next}, not behind ${last}`] : [];
      return [...watchChecker.check(this.#ledger, last), ...late].map(
        (text) => `observer ${at}: ${text}`,
      );
    });
  }

  /**
   * Starts watchers at each revision of the history, many at a time, while clients go on writing.
   */
  async #resumeEverywhere(): Promise<string[]> {
    const ledger = this.#ledger;
    const first = Math.max(ledger.compacted, 2);
    const all = Array.from({ length: ledger.complete + 1 - first }, (_, at) => first + at);
    const isAll = this.#size.resumes >= all.length;
    const chosen = isAll
      ? all
      : all.filter(() => this.#prng.chance(this.#size.resumes / all.length));
    const batch = STREAMS * this.#size.followersPerStream;
    for (let at = 0; at < chosen.length; at += batch) {
      const problems = await this.#resume(chosen.slice(at, at + batch));
      if (problems.length > 0) return problems;
    }
    return [];
  }

  async #resume(revisions: readonly number[]): Promise<string[]> {
    const ledger = this.#ledger;
    const { endpoint } = this.#server!;
    const streams = Array.from({ length: STREAMS }, () => new FollowerStream());
    revisions.forEach((revision, at) => streams[at % STREAMS]!.add(revision, ledger, this.#prng));
    // There are only few events of a single key. These watchers see every event around the change
    // from old to new events.
    for (let added = 0; added < RECENT_FOLLOWERS; added += 1) {
      const revision = ledger.complete - this.#prng.below(RECENT_REVISIONS);
      streams[added % STREAMS]!.addForAll(revision);
    }
    for (const stream of streams) stream.open(endpoint);
    // Clients write until all watchers have passed from old events to new ones.
    let writes = 0;
    const written = this.#writers.write(endpoint, Infinity, {
      mayWrite: () => {
        const told = streams.reduce((events, stream) => events + stream.events, 0);
        if (writes * EVENTS_PER_WRITE > told) return false;
        writes += 1;
        return true;
      },
    });
    await Promise.all(streams.map((stream) => stream.reaches(ledger.complete)));
    this.#writers.stop();
    await written;
    await Promise.all(streams.map((stream) => stream.reaches(ledger.complete)));
    const byKey = Map.groupBy(ledger.events, ({ key }: LedgerEvent) => key);
    const problems = streams.flatMap((stream) => stream.check(ledger, byKey));
    this.counts.resumedRevisions += revisions.length;
    for (const { followers, reports } of streams) {
      this.counts.progressReports += reports.length;
      for (const { events } of followers) this.counts.resumedEvents += events;
    }
    return problems;
  }
}

/** Watchers of all kinds, some from the first revision on and some for new events only. */
function observersOf({ keys }: CampaignSize): readonly ObserverOptions[] {
  const all = { key: PREFIX, end: PREFIX_END, prevKv: false, without: null } as const;
  const some = { ...all, key: keyOf(keys >> 2), end: keyOf(keys >> 1) };
  const forms: readonly Watched[] = [
    all,
    { ...all, prevKv: true },
    { ...some, without: "put" },
    { ...some, without: "delete", prevKv: true },
    { ...all, key: keyOf(1), end: null, prevKv: true },
    some,
  ];
  const quick = forms.map((watched, at) => ({
    watched,
    from: at % 2 === 0 ? 2 : 0,
    isSlow: false,
  }));
  const slow = { watched: { ...all, prevKv: true }, from: 2, isSlow: true };
  return [...quick, slow, slow];
}
