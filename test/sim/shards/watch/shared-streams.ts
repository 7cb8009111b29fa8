import { utf8 } from "../../../../src/base/testing/bytes.ts";
import * as pb from "../../../../src/proto/gen/etcdserverpb.ts";
import type { ClientContext } from "../../cluster/simulation/clients.ts";
import { type Watched, WatchChecker } from "../../watch/checker.ts";

const THINK_MS = 120;
const WATCHERS_MAX = 6;
const PAST_REVISIONS = 10;
const KEYS = 6;

/** Streams on which watchers of keys and of ranges come and go, between progress requests. */
export class SharedStreams {
  readonly #context: ClientContext;
  readonly #checkers: WatchChecker[] = [];
  #isStopped = false;

  constructor(context: ClientContext) {
    this.#context = context;
  }

  /** Opens one stream, and another whenever that ends. */
  start(): void {
    const { calls, clock, prng } = this.#context;
    const created = new Map<bigint, WatchChecker>();
    let isOver = false;
    const stream = calls.stream("Watch/Watch", this.#creation(), {
      onMessage: (bytes) => this.#take(created, pb.decodeWatchResponse(bytes, 0, bytes.length)),
      onEnd: () => void (isOver = true),
      patienceMs: Infinity,
    });
    const think = (): void => {
      if (this.#isStopped) return stream.end();
      if (isOver) return this.start();
      const watchId = [...created.keys()][prng.below(WATCHERS_MAX)];
      if (prng.chance(0.3)) stream.send(encoded({ case: "progressRequest", value: {} }));
      else if (watchId === undefined) stream.send(this.#creation());
      else stream.send(encoded({ case: "cancelRequest", value: { watchId } }));
      clock.startTimer(THINK_MS * prng.float(), think);
    };
    clock.startTimer(THINK_MS, think);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Each watcher must have had all events up to its last event or progress notification. */
  check(): string[] {
    const { ledger } = this.#context.checker;
    return this.#checkers.flatMap((checker, at) => {
      return checker.check(ledger, checker.next - 1).map((it) => `watch id ${at + 1}: ${it}`);
    });
  }

  #take(created: Map<bigint, WatchChecker>, response: pb.WatchResponse): void {
    const { watchId, canceled, compactRevision } = response;
    if (watchId === -1n) {
      this.#context.tally.count("progress request answered");
      for (const checker of created.values()) checker.take(response);
      return;
    }
    const checker = this.#checkers[Number(watchId) - 1]!;
    if (response.created) created.set(watchId, checker);
    if (canceled && compactRevision === 0) created.delete(watchId);
    else checker.take(response);
  }

  #creation(): Uint8Array {
    const { prng, checker } = this.#context;
    const watched: Watched = {
      key: `k${prng.below(KEYS)}`,
      end: prng.chance(0.3) ? "m" : null,
      prevKv: prng.chance(0.5),
      without: prng.chance(0.2) ? "put" : null,
    };
    const from = prng.chance(0.6) ? 0 : Math.max(1, checker.shown - prng.below(PAST_REVISIONS));
    const value = {
      ...pb.createWatchCreateRequest(),
      watchId: BigInt(this.#checkers.push(new WatchChecker(watched, from))),
      key: utf8(watched.key),
      rangeEnd: utf8(watched.end ?? ""),
      prevKv: watched.prevKv,
      startRevision: from,
      filters: watched.without === null ? [] : [0],
    };
    return encoded({ case: "createRequest", value });
  }
}

/** The bytes of a request on a Watch stream. */
export function encoded(requestUnion: pb.WatchRequest["requestUnion"]): Uint8Array {
  return pb.encodeWatchRequestToBytes({ requestUnion });
}
