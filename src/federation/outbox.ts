import { Queue } from "../base/queue.ts";
import { RETRY_MS } from "../platform/sched/retry.ts";
import { RequestField } from "../proto/log-request.ts";
import type { WireError } from "../rpc/errors.ts";
import { Code } from "../rpc/rpc.ts";
import type { ClusterConsensus, Consensus } from "../service/consensus.ts";
import { refusalOf } from "./admission.ts";
import type { Context } from "./context.ts";
import { recordAlarm } from "./admin/difference.ts";
import { kindOf, requestFieldOf } from "./entries.ts";
import { callPeer, type Links } from "./links.ts";
import type { Refusals } from "./refusals.ts";
import { CallError, type Remote } from "./remote.ts";

/**
 * The size at which a batch is closed. The last request may exceed it, and a gRPC message may be
 * only 512 KiB larger than the largest request.
 */
const BATCH_BYTES = 256 * 1024;
/**
 * Batches in flight. This is enough for a link with a long round trip, because each batch takes all
 * requests that have arrived since the previous batch.
 */
const BATCHES_MAX = 64;
/**
 * How long a request waits before it is refused, since an outage may just be ending. This is less
 * than etcdctl's time limit, so that etcdctl shows the reason.
 */
const REJECT_AFTER_MS = 3000;

interface Request {
  readonly data: Uint8Array;
  readonly hasPriority: boolean;
  readonly atMs: number;
}

/** Requests that were sent to the primary of `epoch`. */
interface Batch {
  readonly epoch: number;
  requests: readonly Request[];
}

/**
 * Gets this member's requests into the primary's log, be that local or remote. They wait here
 * while there is no primary. Their results come from apply, as in any cluster.
 *
 * Invariant: a request is sent again only if it certainly had no effect in the surviving history.
 */
export class RequestOutbox {
  readonly #context: Context;
  readonly #links: Links;
  readonly #local: ClusterConsensus;
  readonly #refusals: Refusals;
  /** The requests that are not sent yet. The proposer bounds the bytes of all calls that wait. */
  readonly #held = new Queue<Request>();
  readonly #sent = new Queue<Batch>();
  #inFlight = 0;
  #retryMs = 0;

  constructor(context: Context, links: Links, local: ClusterConsensus, refusals: Refusals) {
    this.#refusals = refusals;
    this.#context = context;
    this.#links = links;
    this.#local = local;
  }

  /** True if a request may enter this cluster's log now. */
  get isOpen(): boolean {
    const { mayServe, state, memory } = this.#context;
    return state.queue.bytes < memory.capBytes && mayServe() && this.#refusals.writeError === null;
  }

  /** See `Consensus.propose`. */
  propose(data: Uint8Array, hasPriority = false): ReturnType<Consensus["propose"]> {
    const isDirect = (this.#held.size === 0 && this.isOpen) || kindOf(data) !== "request";
    if (isDirect) return this.#local.propose(data, hasPriority);
    // An alarm stops all clusters, so the members of a standby raise none.
    const isOwnAlarm = requestFieldOf(data) === RequestField.alarm && !this.#isAwaited(data);
    if (isOwnAlarm && this.#context.isStandby()) {
      recordAlarm(this.#context, data);
      return "too many requests";
    }
    this.#hold({ data, hasPriority, atMs: this.#context.now() });
    return null;
  }

  /** See `Consensus.withdraw`. */
  withdraw(matches: (requestId: number) => boolean): number[] {
    const withdrawn = this.#local.withdraw(matches);
    for (let left = this.#held.size; left > 0; left -= 1) {
      const request = this.#held.shift()!;
      const requestId = this.#context.ownRequestId(request.data);
      if (matches(requestId)) withdrawn.push(requestId);
      else this.#held.push(request);
    }
    return withdrawn;
  }

  /** Call for a request of this cluster's log that came after the primary stepped down. */
  refused(data: Uint8Array): void {
    const { now, host, ownRequestId } = this.#context;
    if (this.#isAwaited(data)) return this.#hold({ data, hasPriority: false, atMs: now() });
    host.service.proposer.take(ownRequestId(data), "notLeader");
  }

  update(): void {
    const { now } = this.#context;
    const held = this.#held;
    this.#review();
    while (held.size > 0 && !this.#isWanted(held.peek()!)) held.shift();
    // Without a leader, this member would not learn the results. Held requests can be sent back.
    if (!this.#local.hasLeader()) return;
    const { writeError } = this.#refusals;
    const isLate = (): boolean => held.size > 0 && now() - held.peek()!.atMs > REJECT_AFTER_MS;
    if (writeError !== null) while (isLate()) this.#reject(held.shift()!.data, writeError);
    while (held.size > 0 && this.isOpen) {
      const { data, hasPriority } = held.peek()!;
      // This cluster may have been a standby that lagged when it admitted the call.
      const refusal = this.#isAwaited(data) ? refusalOf(this.#context.host, data) : null;
      if (refusal !== null) this.#reject(data, refusal);
      const isDue = refusal === null && this.#isWanted(held.peek()!);
      if (isDue && this.#local.propose(data, hasPriority) !== null) return;
      held.shift();
    }
    const remote = held.size > 0 && now() >= this.#retryMs ? this.#links.current : undefined;
    if (remote === undefined || this.#context.state.isPrimary || writeError !== null) return;
    while (held.size > 0 && this.#inFlight < BATCHES_MAX) this.#send(remote);
  }

  #hold(request: Request): void {
    this.#held.push(request);
    this.#context.wake();
  }

  #reject(data: Uint8Array, error: WireError): void {
    const { host, ownRequestId } = this.#context;
    host.service.proposer.reject(ownRequestId(data), error);
  }

  /** False once the request has timed out, or its client's call has ended. */
  #isWanted({ data }: Request): boolean {
    const { host, ownRequestId } = this.#context;
    return host.service.proposer.mayRepeat(ownRequestId(data));
  }

  #isAwaited(data: Uint8Array): boolean {
    const { host, ownRequestId } = this.#context;
    return host.service.proposer.wants(ownRequestId(data));
  }

  /**
   * Forgets answered requests. When an epoch begins, all surviving requests of the previous epoch
   * have been applied, and the others can have no effect any more. Requests that still wait are
   * then sent again.
   */
  #review(): void {
    const { state, now, timeoutMs } = this.#context;
    for (let batch = this.#sent.peek(); batch !== undefined; batch = this.#sent.peek()) {
      const isWaiting = ({ data, atMs }: Request): boolean =>
        now() - atMs <= timeoutMs && this.#isAwaited(data);
      if (batch.epoch === state.epoch?.number) {
        if (batch.requests.findLast(isWaiting) !== undefined) return;
      } else for (const request of batch.requests.filter(isWaiting)) this.#held.push(request);
      batch.requests = [];
      this.#sent.shift();
    }
  }

  #send(remote: Remote): void {
    const { state, timeoutMs, now, wake } = this.#context;
    const requests: Request[] = [];
    for (let bytes = 0; bytes < BATCH_BYTES && this.#held.size > 0;) {
      const request = this.#held.shift()!;
      if (!this.#isWanted(request)) continue;
      requests.push(request);
      bytes += request.data.length;
    }
    if (requests.length === 0) return;
    const batch: Batch = { epoch: state.epoch!.number, requests };
    this.#sent.push(batch);
    this.#inFlight += 1;
    const value = { requests: requests.map(({ data }) => data) };
    callPeer(this.#context, { remote, timeoutMs }, { case: "forward", value }, (result) => {
      this.#inFlight -= 1;
      if (this.#held.size > 0) wake();
      if (!(result instanceof CallError)) {
        for (const { index, code, message } of result.refusals) {
          const data = value.requests[index];
          if (data !== undefined) this.#reject(data, { code: code as Code, message });
        }
        return;
      }
      this.#links.doubt();
      if (!result.isUnprocessed && result.code !== Code.failedPrecondition) return;
      this.#retryMs = now() + RETRY_MS.request;
      for (const request of batch.requests) this.#held.push(request);
      batch.requests = [];
    });
  }
}
