// The watches, sessions and unary calls of etcd's Go client, by `watch.go` and `lease.go` of 3.5.7
// and 3.7.4. This model does not use the server's rules, so that it can find their mistakes.
import { utf8 } from "../../../../../src/base/testing/bytes.ts";
import * as pb from "../../../../../src/proto/gen/etcdserverpb.ts";
import type { VirtualClock } from "../../../../../src/sim/world/clock.ts";
import {
  ATTEMPTS_MAX,
  GO_METADATA,
  isRepeated,
  OLD_GO_METADATA,
  pauseMs,
} from "../../../go-client.ts";
import type { Outcome } from "../../../sim-member.ts";
import type { Machine } from "../../world.ts";

/** The time that a message takes between a client and a member. */
const LATENCY_MS = 1;
/** The pause before the client opens another stream of renewals. */
const RECONNECT_MS = 500;
/** The watch id of a progress notification that answers a request. */
const ALL_WATCHERS = -1n;
export const NO_LEADER = "etcdserver: no leader";

/** The settings of one client. */
export interface GoOptions {
  readonly clock: VirtualClock;
  readonly version: "3.5.7" | "3.7";
  /** The client begins with the first, and then takes them in turn. */
  readonly endpoints: readonly Machine[];
  readonly requiresLeader: boolean;
  /** Is called when a member has ended one of the client's streams. */
  readonly onStreamEnd: (at: Machine, text: string) => void;
}

/** What a program has asked of one watcher, and what it has received. */
export class GoWatcher {
  readonly key: string;
  readonly progressNotify: boolean;
  /** The first revision whose events the program expects; 0 until a watcher from 0 is created. */
  from: number;
  /** The start revision of the client's next request to create this watcher. */
  nextRevision: number;
  /** The revisions of its events. */
  readonly events: number[] = [];
  /** The revisions of its progress notifications, except those that the program has requested. */
  readonly notifications: { readonly revision: number; readonly lastEvent: number }[] = [];
  /** Why its channel was closed, or null. */
  error: string | null = null;

  constructor(key: string, from: number, progressNotify: boolean) {
    this.key = key;
    this.progressNotify = progressNotify;
    this.from = from;
    this.nextRevision = from;
  }
}

/** One client. All its watchers share a stream, because their contexts have the same metadata. */
export class GoClient {
  readonly options: GoOptions;
  readonly watchers: GoWatcher[] = [];
  readonly #metadata: Map<string, string>;
  #watchStreams = 0;
  #send: ((request: Uint8Array) => void) | null = null;
  /** The client creates one watcher at a time, the first of these. */
  #resuming: GoWatcher[] = [];
  readonly #created = new Map<bigint, GoWatcher>();

  constructor(options: GoOptions) {
    this.options = options;
    this.#metadata = new Map(options.version === "3.7" ? GO_METADATA : OLD_GO_METADATA);
    if (options.requiresLeader) this.#metadata.set("hasleader", "true");
  }

  watch(watcher: GoWatcher): void {
    this.watchers.push(watcher);
    if (this.#send === null) return this.#openWatchStream();
    if (this.#resuming.push(watcher) === 1) this.#createNext();
  }

  requestProgress(): void {
    const requestUnion = { case: "progressRequest", value: {} } as const;
    this.#send?.(pb.encodeWatchRequestToBytes({ requestUnion }));
  }

  /** Makes a unary call, and repeats it as the client does until `deadlineMs` has passed. */
  call(
    method: string,
    request: Uint8Array,
    deadlineMs: number,
    done: (last: Outcome) => void,
  ): void {
    const { clock, endpoints } = this.options;
    const untilMs = clock.monotonicMs() + deadlineMs;
    const attempt = (number: number): void => {
      const onEnd = (outcome: Outcome): void => {
        const isOver = number === ATTEMPTS_MAX || clock.monotonicMs() >= untilMs;
        if (isOver || !isRepeated(method, outcome)) return done(outcome);
        clock.startTimer(pauseMs(number, endpoints.length), () => attempt(number + 1));
      };
      const { member } = endpoints[(number - 1) % endpoints.length]!;
      member!.call(method, request, onEnd, undefined, this.#metadata);
    };
    attempt(1);
  }

  /** Renews lease `id` at each `intervalMs`. The stream of renewals always requires a leader. */
  keepAlive(id: bigint, intervalMs: number, streams = 0): void {
    const { clock } = this.options;
    const metadata = new Map([...this.#metadata, ["hasleader", "true"]]);
    const onEnd = (): void => {
      clock.cancelTimer(timer);
      clock.startTimer(RECONNECT_MS, () => this.keepAlive(id, intervalMs, streams + 1));
    };
    const send = this.#open("Lease/LeaseKeepAlive", streams, { metadata, onEnd });
    const renew = (): void => {
      send(pb.encodeLeaseKeepAliveRequestToBytes({ id }));
      timer = clock.startTimer(intervalMs, renew);
    };
    let timer = clock.startTimer(0, renew);
  }

  #openWatchStream(): void {
    this.#created.clear();
    this.#resuming = this.watchers.filter(({ error }) => error === null);
    const onMessage = (bytes: Uint8Array): void =>
      this.#take(pb.decodeWatchResponse(bytes, 0, bytes.length));
    const onEnd = (text: string): void => {
      this.#send = null;
      if (text !== NO_LEADER) return this.#openWatchStream();
      for (const watcher of this.watchers) watcher.error ??= text;
    };
    const metadata = this.#metadata;
    this.#send = this.#open("Watch/Watch", this.#watchStreams, { metadata, onMessage, onEnd });
    this.#watchStreams += 1;
    this.#createNext();
  }

  #createNext(): void {
    const [watcher] = this.#resuming;
    if (watcher === undefined) return;
    const value = {
      ...pb.createWatchCreateRequest(),
      key: utf8(watcher.key),
      startRevision: watcher.nextRevision,
      progressNotify: watcher.progressNotify,
    };
    this.#send!(pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } }));
  }

  #take({ header, watchId, created, canceled, events }: pb.WatchResponse): void {
    const { revision } = header!;
    const afterNotification = this.options.version === "3.7" ? revision + 1 : revision;
    if (created) return this.#takeCreation(watchId, revision);
    if (watchId === ALL_WATCHERS) {
      for (const each of this.#created.values()) each.nextRevision = afterNotification;
      return;
    }
    const watcher = this.#created.get(watchId)!;
    if (canceled) watcher.error = `it was cancelled, with start revision ${watcher.nextRevision}`;
    else if (events.length === 0) {
      watcher.notifications.push({ revision, lastEvent: watcher.events.at(-1) ?? 0 });
      watcher.nextRevision = afterNotification;
    } else {
      watcher.events.push(...events.map(({ kv }) => kv!.modRevision));
      watcher.nextRevision = watcher.events.at(-1)! + 1;
    }
  }

  #takeCreation(watchId: bigint, revision: number): void {
    const watcher = this.#resuming.shift()!;
    this.#created.set(watchId, watcher);
    if (watcher.from === 0) {
      watcher.from = revision + 1;
      watcher.nextRevision = revision;
    }
    this.#createNext();
  }

  /** Opens the client's stream with this `number`, and returns the function that sends on it. */
  #open(method: string, number: number, handlers: StreamHandlers): (request: Uint8Array) => void {
    const { clock, endpoints, onStreamEnd } = this.options;
    const machine = endpoints[number % endpoints.length]!;
    const later = (work: () => void): void => void clock.startTimer(LATENCY_MS, work);
    const onMessage = (bytes: Uint8Array): void => {
      const copy = bytes.slice();
      later(() => handlers.onMessage?.(copy));
    };
    const onEnd = (outcome: Outcome): void => {
      const text = outcome.ok ? "OK" : outcome.text;
      onStreamEnd(machine, text);
      later(() => handlers.onEnd(text));
    };
    const callId = machine.member!.open(method, onMessage, onEnd, handlers.metadata);
    return (request) => later(() => machine.member!.send(callId, request));
  }
}

interface StreamHandlers {
  readonly metadata: ReadonlyMap<string, string>;
  readonly onMessage?: (bytes: Uint8Array) => void;
  readonly onEnd: (text: string) => void;
}
