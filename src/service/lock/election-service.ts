import type { ReplyBuffers } from "../reply-buffers.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { copyOf } from "../../base/span.ts";
import {
  decodeCampaignRequest,
  decodeLeaderRequest,
  decodeProclaimRequest,
  decodeResignRequest,
  type LeaderKey,
} from "../../proto/gen/v3electionpb.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import type { Waiters, WaitersOptions } from "./waiters.ts";
import { LOCK_ERRORS, withoutCode } from "./errors.ts";
import type { Origin } from "./in-process-client.ts";
import { leaseInName, prefixOf, readBelow } from "./key-names.ts";
import { LeaderResponses, type LeaderResponsesOptions } from "./leader-responses.ts";
import type { OldestKey } from "./lock-store.ts";
import type { OldestKeyQuery, WaitQueue } from "./wait-queue.ts";
import { Observer, type ObserverContext } from "./observer.ts";
import { type OwnedKey, proclaimTxn } from "./transactions.ts";

/** Memory of a caller of Observe or Leader, besides the name. */
const OBSERVER_BYTES = 1024;
/** As in etcd, an Observe call without permission ends without an error. */
const DENIED_END: WireError = { code: Code.ok, message: "" };

export interface ElectionServiceOptions extends Omit<
  WaitersOptions,
  "alarms" | "hasEtcdPeer" | "keys" | "maxRequestBytes"
> {
  readonly waiters: Waiters;
  readonly clock: LeaderResponsesOptions["clock"];
  readonly buffers: ReplyBuffers;
  readonly hub: ObserverContext["hub"];
}

/** The Election service. */
export class ElectionService {
  readonly #options: ElectionServiceOptions;
  /** The value is null while the call waits for its read index. */
  readonly #observers = new Map<CallId, Observer | null>();
  readonly #leaderQueries = new Map<
    CallId,
    { readonly queue: WaitQueue; readonly query: OldestKeyQuery }
  >();
  /** Memory reserved by each Observe and Leader call. */
  readonly #heldBytes = new Map<CallId, number>();
  readonly #responses: LeaderResponses;
  readonly #observerContext: ObserverContext;
  readonly #out = new ByteWriter();

  constructor(options: ElectionServiceOptions) {
    this.#options = options;
    this.#responses = new LeaderResponses(options);
    this.#observerContext = {
      store: options.store,
      hub: options.hub,
      queues: options.queues,
      responses: this.#responses,
      onLost: (callId) => this.#end(callId, LOCK_ERRORS.observeEnded),
    };
  }

  campaign(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeCampaignRequest(bytes, start, end);
    this.#options.waiters.start(callId, { kind: "campaign", ...request });
  }

  proclaim(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { leader, value } = decodeProclaimRequest(bytes, start, end);
    const own = copyOf(value);
    const failed = (error: WireError): void => this.#fail(callId, withoutCode(error));
    const done = (succeeded: boolean): void => {
      if (succeeded) this.#reply(callId, this.#begin());
      else this.#fail(callId, LOCK_ERRORS.notLeader);
    };
    this.#withLease(callId, leader, (origin, owned, lease) =>
      this.#options.client.txn(origin, proclaimTxn(owned, own, lease), done, failed),
    );
  }

  resign(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { leader } = decodeResignRequest(bytes, start, end);
    const failed = (error: WireError): void => this.#fail(callId, withoutCode(error));
    const done = (): void => this.#reply(callId, this.#begin());
    this.#withLease(callId, leader, (origin, owned) =>
      this.#options.client.release(origin, owned, done, failed),
    );
  }

  leader(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const prefix = prefixOf(decodeLeaderRequest(bytes, start, end).name);
    if (!this.#hold(callId, prefix)) return;
    const { consensus, reads, queues } = this.#options;
    const oldest = (key: OldestKey | null, revision: number): void => {
      this.#leaderQueries.delete(callId);
      if (this.#mayRead(callId, prefix)) this.#answerLeader(callId, key, revision);
    };
    const query = { oldest };
    const queryOldest = (): void => {
      if (!this.#mayRead(callId, prefix)) return;
      this.#leaderQueries.set(callId, { queue: queues.queryOldest(prefix, query), query });
    };
    const failed = (): void => this.#end(callId, withoutCode(WIRE_ERRORS.timeout));
    if (consensus.readNow()) queryOldest();
    else reads.add(queryOldest, failed, callId);
  }

  observe(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const prefix = prefixOf(decodeLeaderRequest(bytes, start, end).name);
    if (!this.#hold(callId, prefix)) return;
    const { access, consensus, reads } = this.#options;
    const begin = (): void => {
      if (!this.#observers.has(callId)) return;
      if (access.check(callId, readBelow(prefix)) !== null) return this.#end(callId, DENIED_END);
      const user = access.loginOf(callId)?.name ?? null;
      this.#observers.set(callId, new Observer(this.#observerContext, callId, prefix, user));
    };
    this.#observers.set(callId, null);
    // Only the first response needs a read index. Later ones come from a watch.
    if (consensus.readNow()) begin();
    else reads.add(begin, () => this.#end(callId, LOCK_ERRORS.observeEnded), callId);
  }

  /** Ends the Observe calls whose users may no longer read the keys of their elections. */
  endDeniedObservers(): void {
    for (const [callId, observer] of this.#observers) {
      if (observer === null) continue;
      const denial = this.#options.access.recheck(
        callId,
        observer.user,
        readBelow(observer.prefix),
      );
      if (denial !== null) this.#end(callId, DENIED_END);
    }
  }

  /** The client has caught up, so sending can continue. */
  writable(callId: CallId): void {
    this.#observers.get(callId)?.writable();
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    this.#releaseMemory(callId);
    this.#observers.get(callId)?.close();
    this.#observers.delete(callId);
    const pending = this.#leaderQueries.get(callId);
    if (pending === undefined) return;
    this.#leaderQueries.delete(callId);
    this.#options.queues.forget(pending.queue, pending.query);
  }

  /** Ends calls of Observe and Leader. */
  stop(): void {
    for (const callId of [...this.#heldBytes.keys()]) {
      this.#options.reads.cancel(callId);
      this.#end(callId, WIRE_ERRORS.stopped);
    }
  }

  /** Passes the key and the lease of a request's `leader` to `change`, or fails the call. */
  #withLease(
    callId: CallId,
    leader: LeaderKey | undefined,
    change: (origin: Origin, owned: OwnedKey, lease: bigint) => void,
  ): void {
    if (leader === undefined) return this.#fail(callId, LOCK_ERRORS.leaderMissing);
    const { client, sink } = this.#options;
    const origin = { caller: sink.caller(callId), callId };
    const owned = { key: copyOf(leader.key), createRevision: leader.rev };
    // If the request omits the lease, etcd moves the key to a new one that nobody renews. A second
    // leader then follows after a minute.
    const known = leader.lease || (leaseInName(owned.key) ?? 0n);
    const failed = (error: WireError): void => this.#fail(callId, withoutCode(error));
    client.session(origin, known, (lease) => change(origin, owned, lease), failed);
  }

  /** Returns false, and ends the Leader call, if the caller may not read the election's keys. */
  #mayRead(callId: CallId, prefix: Uint8Array): boolean {
    const refusal = this.#options.access.check(callId, readBelow(prefix));
    if (refusal !== null) this.#end(callId, withoutCode(refusal));
    return refusal === null;
  }

  #answerLeader(callId: CallId, key: OldestKey | null, revision: number): void {
    this.#releaseMemory(callId);
    if (key === null) this.#fail(callId, LOCK_ERRORS.noLeader);
    else this.#responses.reply(callId, key, revision);
  }

  /** Reserves memory for a call. If that fails, refuses the call and returns false. */
  #hold(callId: CallId, prefix: Uint8Array): boolean {
    // The name is stored three times: in the wait queue, as a string, and in the watcher.
    const bytes = OBSERVER_BYTES + 4 * prefix.length;
    const isHeld = this.#options.memory.tryTakeFor(callId, bytes);
    if (isHeld) this.#heldBytes.set(callId, bytes);
    else this.#fail(callId, LOCK_ERRORS.tooMany);
    return isHeld;
  }

  #releaseMemory(callId: CallId): void {
    this.#options.memory.releaseFor(callId, this.#heldBytes.get(callId) ?? 0);
    this.#heldBytes.delete(callId);
  }

  #begin(): ByteWriter {
    this.#out.reset();
    this.#options.header.write(this.#out, this.#options.store.currentRevision);
    return this.#out;
  }

  #reply(callId: CallId, { bytes, length }: ByteWriter): void {
    this.#options.sink.reply(callId, bytes, 0, length);
  }

  #end(callId: CallId, error: WireError): void {
    this.cancel(callId);
    this.#fail(callId, error);
  }

  #fail(callId: CallId, { code, message }: WireError): void {
    this.#options.sink.finish(callId, code, message);
  }
}
