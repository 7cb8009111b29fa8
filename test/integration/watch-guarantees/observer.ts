import { type ClientHttp2Session, connect } from "node:http2";
import type { Prng } from "../../../src/base/prng.ts";
import { decodeWatchResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { MessageStream } from "../../compat/watch/message-stream.ts";
import { createRequest, progressRequest, WATCH_PATH } from "../../compat/watch/watch-call.ts";
import { WatchChecker, type Watched } from "../../sim/watch/checker.ts";

/** Probability, after each response, of a new connection and of a request for progress. */
const CHANCES = { reconnect: 0.003, progress: 0.02 } as const;

/** The behaviour of an observer. */
export interface ObserverOptions {
  readonly watched: Watched;
  /** The first revision to watch; 0 for new events only. */
  readonly from: number;
  /** True when it often stops reading, until it is far behind. */
  readonly isSlow: boolean;
}

/**
 * A client that watches some keys. Its connection breaks now and then, and it continues where it
 * was.
 */
export class Observer {
  readonly watchChecker: WatchChecker;
  /** Number of watch calls that continued from an earlier one. */
  resumes = 0;
  readonly #options: ObserverOptions;
  readonly #prng: Prng;
  #endpoint = "";
  #session: ClientHttp2Session | null = null;
  #call: MessageStream | null = null;
  #isPaused = false;

  constructor(options: ObserverOptions, prng: Prng) {
    this.watchChecker = new WatchChecker(options.watched, options.from);
    this.#options = options;
    this.#prng = prng;
  }

  /** Connects to the server, which has just started, and continues to watch. */
  connect(endpoint: string): void {
    this.disconnect();
    this.#endpoint = endpoint;
    const session = connect(`http://${endpoint}`);
    session.on("error", () => {});
    this.#session = session;
    this.#watch(session);
  }

  /** Closes the connection at once. */
  disconnect(): void {
    const session = this.#session;
    this.#session = null;
    this.#call = null;
    this.#isPaused = false;
    // `destroy` may still deliver messages. They are ignored, because `#call` is null.
    session?.destroy();
  }

  /**
   * To be called after a compaction at `revision`. A slow observer goes on reading once it is far
   * behind the compacted revision.
   */
  compacted(revision: number): void {
    if (this.#isPaused && revision > this.watchChecker.next + 1000) this.readOn();
  }

  readOn(): void {
    this.#isPaused = false;
    this.#call?.resume();
  }

  /** Requests a progress report. The server may not answer. */
  requestProgress(): void {
    this.#call?.send(progressRequest());
  }

  #watch(session: ClientHttp2Session): void {
    const { watchChecker } = this;
    const { key, end, prevKv, without } = watchChecker.watched;
    watchChecker.began();
    if (watchChecker.next > 0) this.resumes += 1;
    const call = new MessageStream(session, WATCH_PATH, (bytes) => {
      // Ignore messages of an earlier call.
      if (this.#call === call) this.#take(bytes, session);
    });
    this.#call = call;
    const filters = without === null ? [] : [without === "put" ? 0 : 1];
    const range = end === null ? { key } : { key, rangeEnd: end };
    const options = { filters, prevKv, progressNotify: true, fragment: this.#prng.chance(0.5) };
    call.send(createRequest({ ...range, ...options, startRevision: watchChecker.next }));
  }

  #take(bytes: Uint8Array, session: ClientHttp2Session): void {
    if (this.watchChecker.take(decodeWatchResponse(bytes, 0, bytes.length)) === "compacted") {
      this.#call?.close();
      this.#watch(session);
      return;
    }
    const chance = this.#prng.float();
    if (chance < CHANCES.reconnect) this.connect(this.#endpoint);
    else if (chance < CHANCES.progress) this.requestProgress();
    else if (this.#options.isSlow && !this.#isPaused && chance < 2 * CHANCES.progress) {
      this.#isPaused = true;
      this.#call?.pause();
    }
  }
}
