import type { Sliced } from "../../base/sliced.ts";
import { copyOf } from "../../base/span.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";
import type { ResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId, ReplySink } from "../../rpc/rpc.ts";
import type { SlowCall } from "../../rpc/slow-calls.ts";
import type { KvStore, ReadView } from "../../state/mvcc/store/store.ts";
import { NO_END } from "../../state/mvcc/watch/watcher.ts";
import type { WatchService } from "../watch/watch-service.ts";
import { measurePrefix } from "./prefix-sizes.ts";
import { clientName, ITEMS_MAX, KEY_BYTES_MAX, TrafficSampler } from "./traffic-sampler.ts";

/** Sampling ends this long after the last call, so that a member pays only while it is watched. */
export const SAMPLING_IDLE_MS = 600_000;
/** Watchers or streams that one step looks at. */
const WATCHERS_PER_STEP = 1024;

export interface InsightServiceOptions {
  readonly skeinVersion: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly scheduler: Scheduler;
  readonly dispatcher: Dispatcher;
  readonly store: KvStore;
  readonly watch: Pick<WatchService, "openStreams">;
  readonly sink: Pick<ReplySink, "reply" | "finish">;
  readonly header: (revision?: number) => ResponseHeader;
}

/** The service skeinpb.Insight. It describes this member alone, and so needs no quorum. */
export class InsightService {
  readonly #options: InsightServiceOptions;
  #sampling: { readonly sampler: TrafficSampler; timer: TimerHandle } | null = null;

  constructor(options: InsightServiceOptions) {
    this.#options = options;
  }

  activity(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    pb.decodeActivityRequest(bytes, start, end);
    const { header, dispatcher, skeinVersion } = this.#options;
    const sampler = this.#keepSampling();
    this.#run(callId, this.#laggingWatchers(), (laggingWatchers) =>
      pb.encodeActivityResponseToBytes({
        header: header(),
        ...sampler.report(),
        slowRequests: dispatcher.slowCalls.map(slowRequest).reverse(),
        laggingWatchers,
        skeinVersion,
      }),
    );
  }

  sizes(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const prefix = copyOf(pb.decodeSizesRequest(bytes, start, end).prefix);
    const { store, clock, header } = this.#options;
    // The current revision is never compacted.
    const view = store.openView(store.currentRevision, clock.monotonicMs()) as ReadView;
    this.#run(
      callId,
      measurePrefix(this.#options, view, prefix),
      (sizes) =>
        sizes && pb.encodeSizesResponseToBytes({ header: header(view.revision), ...sizes }),
      () => view.close(),
    );
  }

  /** Ends the sampling. */
  stop(): void {
    if (this.#sampling === null) return;
    const { clock, dispatcher } = this.#options;
    clock.cancelTimer(this.#sampling.timer);
    dispatcher.removeInterceptor(this.#sampling.sampler);
    this.#sampling = null;
  }

  #keepSampling(): TrafficSampler {
    const { clock, random, dispatcher } = this.#options;
    const sampler = this.#sampling?.sampler ?? new TrafficSampler(clock, random);
    if (this.#sampling === null) dispatcher.intercept(sampler);
    else clock.cancelTimer(this.#sampling.timer);
    this.#sampling = { sampler, timer: clock.startTimer(SAMPLING_IDLE_MS, () => this.stop()) };
    return sampler;
  }

  /** Runs `work` in the background while the call lasts. A null reply means "compacted". */
  #run<T>(
    callId: CallId,
    work: Sliced<T>,
    encode: (result: T) => Uint8Array | null,
    release = (): void => {},
  ): void {
    const { scheduler, dispatcher, sink } = this.#options;
    const step = (): StepOutcome => {
      if (dispatcher.calls.find(callId) !== null) {
        const next = work.next();
        if (next.done !== true) return "again";
        const reply = encode(next.value);
        const { code, message } = WIRE_ERRORS.compacted;
        if (reply === null) sink.finish(callId, code, message);
        else sink.reply(callId, reply, 0, reply.length);
      }
      release();
      return "done";
    };
    scheduler.add({ step }, "background", this);
  }

  *#laggingWatchers(): Sliced<pb.LaggingWatcher[]> {
    const { watch, dispatcher, store } = this.#options;
    const worst: pb.LaggingWatcher[] = [];
    let visited = 0;
    for (const stream of watch.openStreams()) {
      const caller = dispatcher.calls.find(stream.callId)?.caller;
      if (++visited % WATCHERS_PER_STEP === 0) yield;
      if (caller === undefined) continue;
      const queued = stream.backlog.oldestRevisions();
      const others = Iterator.from(stream.watchersUnlessAllLive()).filter((w) => !queued.has(w));
      for (const watcher of [queued.keys(), others].values().flatMap((each) => each)) {
        if (++visited % WATCHERS_PER_STEP === 0) yield;
        const isBehind = ["behind", "waiting", "parked"].includes(watcher.state);
        if (!isBehind && !queued.has(watcher)) continue;
        const { key, end } = watcher.spec;
        const delivered = Math.max(watcher.from - 1, watcher.deliveredRevision);
        const sent = Math.min(delivered, (queued.get(watcher) ?? Infinity) - 1);
        const revisionsBehind = store.currentRevision - sent;
        if (revisionsBehind <= (worst[ITEMS_MAX - 1]?.revisionsBehind ?? 0)) continue;
        worst.push({
          key: key.slice(0, KEY_BYTES_MAX),
          rangeEnd: end === NO_END ? new Uint8Array(1) : (end ?? NO_END).slice(0, KEY_BYTES_MAX),
          client: clientName(caller),
          address: caller.address,
          revisionsBehind,
        });
        worst.sort((a, b) => b.revisionsBehind - a.revisionsBehind).splice(ITEMS_MAX);
      }
    }
    return worst;
  }
}

function slowRequest({ caller, ...call }: SlowCall): pb.SlowRequest {
  return { ...call, client: clientName(caller), address: caller.address };
}
