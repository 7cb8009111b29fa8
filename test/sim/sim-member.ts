import { inOneGo } from "../../src/base/sliced.ts";
import type { Refusal } from "../../src/rpc/refusal.ts";
import { doubtedCopyOf } from "../../src/storage/member-dirs.ts";
import { MetricsRegistry } from "../../src/base/metrics/registry.ts";
import { type KeySpaceChoice, singleGroupProvider } from "../../src/member/key-spaces.ts";
import { type MemberConfig, memberConfig } from "../../src/replica/config.ts";
import { prepareDirectories } from "../../src/replica/storage/directories.ts";
import type { Replica } from "../../src/replica/replica.ts";
import { nodeCrypto } from "../../src/platform/node/crypto.ts";
import type { Clock, TimerHandle } from "../../src/platform/clock.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { Logger } from "../../src/platform/logger.ts";
import type { Address, ByteSocket, Network } from "../../src/platform/network.ts";
import type { Platform } from "../../src/platform/platform.ts";
import {
  type ProcessPlatform,
  type Resources,
  withResources,
} from "../../src/platform/sched/resources.ts";
import type { AutoCompaction } from "../../src/replica/compactor/auto-compactor.ts";
import type * as sharding from "../../src/shards/sharding.ts";
import { Dispatcher } from "../../src/rpc/dispatcher.ts";
import { methodIdOf } from "../../src/rpc/methods.ts";
import {
  type ByteSource,
  type Code,
  type FrontEnd,
  type CallId,
  anonymousCaller,
} from "../../src/rpc/rpc.ts";
import type { VirtualClock } from "../../src/sim/world/clock.ts";
import { ProcessClock } from "../../src/sim/world/process-clock.ts";
import { SeededRandom } from "../../src/sim/world/random.ts";
import { VirtualResolver } from "../../src/sim/world/resolver.ts";
import { ReplicaHost } from "../../src/member/replica-host.ts";
import { StartSequence } from "../../src/member/start-sequence.ts";
import { publish } from "../../src/member/bootstrap/publish.ts";
import type { MemberRun } from "../../src/member/repair/restarts.ts";
import { Routine } from "../../src/replica/repair/routine.ts";
import { PeerPort } from "../../src/edge/peer/peer-port.ts";
import { Transport } from "../../src/consensus/transport/transport.ts";
import { guardedPlatform } from "../../src/member/guarded-platform.ts";
import { BoltError } from "../../src/storage/bolt/pages/error.ts";
import { virtualPasswords } from "../../src/sim/world/passwords.ts";

/** The outcome of a call. */
export type Outcome =
  | { readonly ok: true; readonly message: Uint8Array }
  | { readonly ok: false; readonly code: Code; readonly text: string };

const PIECE_BYTES = 4096;
/** A logger that drops everything. */
export const SILENT: Logger = { enabled: () => false, log: () => {}, with: () => SILENT };
const NO_NETWORK: Network = {
  listen: () => {
    throw new Error("no network in this world");
  },
  connect: () => {
    throw new Error("no network in this world");
  },
};

/** Receives the replies of a service and passes them to the caller with the same call id. */
class SimSink implements FrontEnd {
  readonly waiting = new Map<CallId, (outcome: Outcome) => void>();
  /** Functions that receive the messages of each stream. */
  readonly streams = new Map<CallId, (message: Uint8Array) => void>();
  /** Metadata of the streams that have any. */
  readonly fields = new Map<CallId, ReadonlyMap<string, string>>();
  /** Set by the member: tells the service that a stream can take more. */
  writable: (callId: CallId) => void = () => {};
  /** Set by the member: tells the dispatcher that a call is over. */
  ended: (callId: CallId, code: Code) => void = () => {};
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.#settle(callId, { ok: true, message: bytes.slice(start, end) });
  }

  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const message = new Uint8Array(totalBytes);
    let at = 0;
    const pull = (): void => {
      while (at < totalBytes) {
        const count = source.read(message, at, Math.min(4096, totalBytes - at));
        if (source.isWaiting === true) return;
        if (count < 0) break;
        at += count;
      }
      source.release();
      if (at === totalBytes) this.#settle(callId, { ok: true, message });
      else
        this.#settle(callId, {
          ok: false,
          code: source.failure?.code ?? 13,
          text: source.failure?.message ?? `source ended at ${at} of ${totalBytes}`,
        });
    };
    source.wakeWith?.(() => this.#clock.defer(pull));
    pull();
  }

  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    this.streams.get(callId)?.(bytes.slice(start, end));
    return true;
  }

  /** Reads the message in pieces, one per step of the world. */
  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const message = new Uint8Array(totalBytes);
    let at = 0;
    const pull = (): void => {
      const count = source.read(message, at, Math.min(PIECE_BYTES, totalBytes - at));
      if (source.isWaiting === true) return;
      at += Math.max(0, count);
      if (count >= 0 && at < totalBytes && this.streams.has(callId)) {
        this.#clock.defer(pull);
        return;
      }
      source.release();
      if (at === totalBytes) this.streams.get(callId)?.(message);
      const { code, message: text } = source.failure ?? { code: 13, message: "the source failed" };
      if (count < 0) this.finish(callId, code, text);
      else this.writable(callId);
    };
    source.wakeWith?.(() => this.#clock.defer(pull));
    this.#clock.defer(pull);
  }

  finish(callId: CallId, code: Code, text: string): void {
    this.#settle(callId, { ok: false, code, text });
  }

  metadata(callId: CallId, key: string): string | undefined {
    return this.fields.get(callId)?.get(key);
  }

  isUnderMemoryPressure(): boolean {
    return false;
  }

  #settle(callId: CallId, outcome: Outcome): void {
    const waiter = this.waiting.get(callId);
    this.waiting.delete(callId);
    this.streams.delete(callId);
    this.fields.delete(callId);
    this.ended(callId, outcome.ok ? 0 : outcome.code);
    waiter?.(outcome);
  }
}

export interface SimMemberOptions {
  readonly clock: VirtualClock;
  readonly disk: Disk;
  readonly seed: number;
  readonly onFatal?: (error: Error) => void;
  /** A scheduler and a budget shared with other replicas. Default: its own. */
  readonly resources?: Resources;
  /** Called when a Raft snapshot is durable, before the replica is reopened. */
  readonly onSnapshotInstalled?: () => void;
  readonly walSegmentBytes?: number;
  readonly quotaBackendBytes?: number;
  /** Default: off. */
  readonly autoCompaction?: AutoCompaction;
  /** Number of entries between two snapshots of the log; default: that of the configuration. */
  readonly snapshotCount?: number;
  /** Default: none, which is enough for a single member. */
  readonly network?: Network;
  /** Default: it knows no names. */
  readonly resolver?: VirtualResolver;
  /** Default: nothing is logged. */
  readonly logger?: Logger;
  /** For a member of a sharded cluster. */
  readonly shards?: Pick<typeof sharding, "adoptLayout" | "controlConfig"> &
    Pick<KeySpaceChoice, "newProvider">;
  /** Other settings of the member. */
  readonly config?: Partial<MemberConfig>;
  /**
   * Time in ms that passes with each clock read; default 0. Virtual time stands still while
   * code runs, so with 0, long work is never done in slices.
   */
  readonly msPerRead?: number;
  /**
   * Is called when the member is opened but does not run yet. It must call `run`, or the member
   * never runs.
   */
  readonly beforeRun?: (
    replica: Replica,
    context: { readonly platform: Platform; readonly config: MemberConfig },
    run: () => void,
  ) => void;
}

/** The time as a busy process sees it: it advances with each read and never goes back. */
class BusyClock implements Clock {
  readonly #clock: Clock;
  readonly #msPerRead: number;
  #worldMs = 0;
  #aheadMs = 0;
  #lastMs = 0;

  constructor(clock: Clock, msPerRead: number) {
    this.#clock = clock;
    this.#msPerRead = msPerRead;
  }

  monotonicMs(): number {
    const worldMs = this.#clock.monotonicMs();
    this.#aheadMs = worldMs === this.#worldMs ? this.#aheadMs + this.#msPerRead : 0;
    this.#worldMs = worldMs;
    this.#lastMs = Math.max(this.#lastMs, worldMs + this.#aheadMs);
    return this.#lastMs;
  }

  wallMs(): number {
    return this.#clock.wallMs();
  }

  startTimer(delayMs: number, callback: () => void): TimerHandle {
    return this.#clock.startTimer(delayMs, callback);
  }

  cancelTimer(handle: TimerHandle): void {
    this.#clock.cancelTimer(handle);
  }

  defer(callback: () => void): void {
    this.#clock.defer(callback);
  }
}

/** What `startProcess` gives to each run. */
interface RunOptions {
  readonly config: MemberConfig;
  readonly metrics: MetricsRegistry;
  readonly onRepair: () => void;
}

/** The configuration that the flags of a simulated member give. */
export function givenConfig(options: SimMemberOptions): MemberConfig {
  const { quotaBackendBytes, snapshotCount, autoCompaction } = options;
  return memberConfig({
    dataDir: "data",
    // More often than by default, so that more faults hit a commit.
    backendBatchIntervalMs: 100,
    ...options.config,
    ...(quotaBackendBytes === undefined ? {} : { quotaBackendBytes }),
    ...(snapshotCount === undefined ? {} : { snapshotCount }),
    ...(autoCompaction === undefined ? {} : { autoCompaction }),
  });
}

/** The message with which a start fails if it has copied its database aside. */
export const NEEDLESS_DOUBT = "a start has doubted a database that has lost nothing";

/** One run of a member in a simulated world, with methods to call its service. */
export class SimMember implements MemberRun {
  readonly host: ReplicaHost;
  readonly dispatcher: Dispatcher;
  readonly transport: Transport;
  /** For a test that adds a front end. */
  readonly platform: ProcessPlatform;
  readonly #clock: ProcessClock;
  readonly #sink: SimSink;
  readonly #config: MemberConfig;
  readonly #onFatal: (error: Error) => void;
  readonly #sequence: StartSequence | null = null;
  /** Closes the listeners and their connections. */
  readonly #closers: (() => void)[] = [];
  #onFailed = (): void => {};

  /**
   * Opens the replica at once, and serves without the start sequence, for tests of other things.
   * `startProcess` passes `run` instead, and runs that sequence.
   * @throws Error when the log cannot be opened.
   */
  constructor(options: SimMemberOptions, run?: RunOptions) {
    this.#clock = new ProcessClock(options.clock);
    this.#sink = new SimSink(this.#clock);
    const { msPerRead } = options;
    const platform = {
      clock: msPerRead === undefined ? this.#clock : new BusyClock(this.#clock, msPerRead),
      disk: options.disk,
      network: options.network ?? NO_NETWORK,
      resolver: options.resolver ?? new VirtualResolver(options.clock),
      random: new SeededRandom(options.seed),
      crypto: { ...nodeCrypto, passwords: virtualPasswords(this.#clock) },
      logger: options.logger ?? SILENT,
      metrics: run?.metrics ?? new MetricsRegistry(),
      overwritesBuffers: true,
    };
    const given = givenConfig(options);
    const config = run?.config ?? options.shards?.controlConfig(options.disk, given) ?? given;
    const onFatal = (error: Error): void => {
      if (this.#sequence === null) return (options.onFatal ?? rethrow)(error);
      if (!this.#sequence.fail(error)) return;
      options.onFatal?.(error);
      this.#clock.defer(this.#onFailed);
    };
    this.#config = config;
    this.#onFatal = onFatal;
    const guarded = run === undefined ? platform : guardedPlatform(platform, onFatal);
    const shared = { ...withResources(guarded, config.memoryLimitBytes), ...options.resources };
    // Without a logger, an exception of a handler fails the simulation.
    const dispatcher = new Dispatcher({
      clock: shared.clock,
      memory: shared.memory,
      disk: shared.disk,
    });
    this.dispatcher = dispatcher;
    this.transport = new Transport(shared);
    this.platform = shared;
    const peerPort = new PeerPort(shared);
    const { beforeRun = (_replica, _surroundings, run) => run() } = options;
    this.host = new ReplicaHost({
      ...options,
      platform: shared,
      dispatcher,
      transport: this.transport,
      peerPort,
      onFatal,
      newProvider: options.shards?.newProvider ?? singleGroupProvider,
      beforeRun: (replica, go) => beforeRun(replica, { platform, config }, go),
    });
    if (run === undefined) {
      prepareDirectories(options.disk, config);
      inOneGo(this.host.opening(config));
      if (options.disk.existsSync(doubtedCopyOf(config.dataDir))) {
        throw new Error(NEEDLESS_DOUBT);
      }
    } else {
      this.#sequence = new StartSequence({ ...run, platform: shared, host: this.host, peerPort });
    }
    const peerUrls = options.network === undefined ? [] : config.listenPeerUrls;
    for (const { address } of peerUrls) this.listen(address, peerPort);
    this.#sink.writable = (callId) => dispatcher.writable(callId);
    this.#sink.ended = (callId, code) => dispatcher.cancel(callId, code);
    if (run !== undefined) return;
    this.host.serve();
    this.host.run();
  }

  /** Passes the connections to `address` to `server`, until this run is closed. */
  listen(address: Address, server: { accept(socket: ByteSocket): void }): void {
    const accept = (socket: ByteSocket): void => {
      if (this.#sequence !== null) this.#closers.push(() => socket.destroy());
      server.accept(socket);
    };
    this.platform.network.listen(address, accept, (result) => {
      if (result instanceof Error) this.#onFatal(result);
      else this.#closers.push(() => result.close());
    });
  }

  start(started: (error: Error | null) => void, failed: () => void): void {
    this.#onFailed = failed;
    // The listeners are bound first.
    this.#clock.startTimer(0, () => this.#sequence!.start([], started));
  }

  abort(reason: Error): void {
    this.#sequence!.abort(reason);
  }

  /** Why the start takes long. A real member adds these reasons to its refusals. */
  startRefusals(): readonly Refusal[] {
    return this.#sequence!.refusals();
  }

  get wantsRestart(): boolean {
    return this.#sequence!.wantsRestart;
  }

  close(done: (reason: Error | null) => void): void {
    this.host.stopServing();
    this.host.close((error) => {
      for (const close of this.#closers) close();
      this.#clock.defer(() => {
        this.die();
        done(this.#sequence!.fatal ?? error);
      });
    });
  }

  /** Runs only the last step of the start sequence, and then calls `done`. */
  publish(done: () => void): void {
    const routine = new Routine(this.platform);
    const steps = publish(routine, this.host, this.#config, []);
    this.#clock.defer(() => routine.run(steps, (error) => (error ? rethrow(error) : done())));
  }

  /** The current replica. Installing a Raft snapshot replaces it. */
  get replica(): Replica {
    return this.host.replica;
  }

  /** The member's metrics in the text format of Prometheus. */
  metricsText(): string {
    return this.platform.metrics.expose();
  }

  /** Cancels a call, as if the client had gone. `callId` is that of `call` or `open`. */
  cancel(callId: CallId): void {
    this.#sink.waiting.delete(callId);
    this.dispatcher.cancel(callId);
  }

  /**
   * Makes a call. `method` is a method of KV, or `Service/Method`, or `package.Service/Method`.
   * Returns the call id of the call. `done` gets the outcome; it is never called when the process
   * dies. `onMessage` gets the messages of a stream.
   */
  call(
    method: string,
    request: Uint8Array,
    done: (outcome: Outcome) => void,
    onMessage?: (message: Uint8Array) => void,
    metadata?: ReadonlyMap<string, string>,
  ): CallId {
    const callId = this.#begin(method);
    this.#sink.waiting.set(callId, done);
    if (metadata !== undefined) this.#sink.fields.set(callId, metadata);
    if (onMessage !== undefined) this.#sink.streams.set(callId, onMessage);
    // With a byte before and after the request, as in the buffer of a socket.
    const buffer = new Uint8Array(request.length + 2).fill(0xee);
    buffer.set(request, 1);
    try {
      this.dispatcher.request(callId, buffer, 1, request.length + 1);
    } catch (error) {
      if (!(error instanceof BoltError) || this.#sequence === null) throw error;
      this.#onFatal(error);
    }
    buffer.fill(0xdd);
    return callId;
  }

  /** Starts a call with several messages. `done` is called when the member ends it. */
  open(
    method: string,
    onMessage: (message: Uint8Array) => void,
    done: (outcome: Outcome) => void = () => {},
    metadata: ReadonlyMap<string, string> = new Map(),
  ): CallId {
    const callId = this.#begin(method);
    this.#sink.waiting.set(callId, done);
    this.#sink.fields.set(callId, metadata);
    this.#sink.streams.set(callId, onMessage);
    this.dispatcher.open(callId);
    return callId;
  }

  #begin(method: string): CallId {
    const name = method.includes("/") ? method : `KV/${method}`;
    const methodId = methodIdOf(name.includes(".") ? name : `etcdserverpb.${name}`);
    return this.dispatcher.begin(this.#sink, methodId, anonymousCaller("sim"));
  }

  /** Sends a message on such a call. */
  send(callId: CallId, request: Uint8Array): void {
    const buffer = new Uint8Array(request.length + 2).fill(0xee);
    buffer.set(request, 1);
    this.dispatcher.message(callId, buffer, 1, request.length + 1);
    buffer.fill(0xdd);
  }

  /** Tells the member that the client sends no more messages on this call. */
  halfClose(callId: CallId): void {
    this.dispatcher.halfClose(callId);
  }

  /**
   * Controls of the process: its speed, and whether it stands still. `complete` delivers something
   * to it, such as the result of a disk operation.
   */
  get process(): Pick<ProcessClock, "stall" | "resume" | "complete" | "setRate"> {
    return this.#clock;
  }

  /** Ends the process. None of its code runs afterwards. */
  die(): void {
    this.#clock.die();
  }
}

function rethrow(error: Error): never {
  throw error;
}
