// Appends the entries of one instance to the log.
//
// Invariant: batch N is written only if the instance's key has version N - 1. So a batch can be
// sent again safely, batches keep their order, and an instance without its lease cannot write.

import { Queue } from "../../../base/queue.ts";
import { compare, EtcdError, ops, type TxnParts } from "../../../client/index.ts";
import { RETRY_MS } from "../../../platform/sched/retry.ts";
import { Code } from "../protocol/codes.ts";
import type { Answer } from "../protocol/replies.ts";
import { type Command, RULES_VERSION } from "../state/machine.ts";
import { BatchEncoder, batchName, type EncodedRequest, Key } from "./formats.ts";
import { checkWritable, isTooLarge } from "./limits.ts";
import { BACKGROUND_CALL_MS, type StoreLink } from "./link.ts";
import type { StoredBatch, ZkLog } from "./log.ts";

/** A batch may be lost with a leader. It is sent again after this time, which then doubles. */
const FIRST_ATTEMPT_MS = 1000;
/** A batch that takes longer is reported as a problem. An election takes less. */
const HUNG_MS = 3000;
/** The errors of the cluster that a retry does not cure, with the code that clients get. */
const REFUSALS: Partial<Record<EtcdError["code"], number>> = {
  NoSpace: Code.quotaExceeded,
  PermissionDenied: Code.systemError,
};

/** An entry on its way through the log. */
export interface Proposal {
  /** The proposer may set it to null, which withdraws an entry that has not been sent yet. */
  entry: Command | EncodedRequest | null;
  /** Is called right after the entry was applied, or when it is certain that it never will be. */
  done(answer: Answer): void;
}

/** The value of a key in `instances/`, as JSON. */
export interface InstanceRecord {
  /** The number of the instance's last batch. */
  readonly batch: number;
  /** The newest version of the rules that the instance knows. */
  readonly rules: number;
}

interface Flight {
  readonly name: string;
  readonly value: Buffer;
  readonly proposals: readonly Proposal[];
  readonly startMs: number;
}

/** Has one batch in flight. The proposals that arrive meanwhile form the next one. */
export class ZkAppender {
  /** Why the cluster has refused the last write; null if it has not. */
  refusal: EtcdError | null = null;
  readonly #link: StoreLink;
  readonly #log: ZkLog;
  readonly #instance: string;
  readonly #lease: bigint;
  /** No queue is empty. They take turns, so that a busy host does not delay the others. */
  readonly #byHost = new Map<string, Queue<Proposal>>();
  #flight: Flight | null = null;
  #number = 1;

  constructor(link: StoreLink, log: ZkLog, instance: string, lease: bigint) {
    this.#link = link;
    this.#log = log;
    this.#instance = instance;
    this.#lease = lease;
  }

  /** True if the batch in flight is overdue. */
  get isHung(): boolean {
    return this.#flight !== null && this.#link.clock.monotonicMs() - this.#flight.startMs > HUNG_MS;
  }

  /** Queues an entry. The entries of one client host enter the log in the order of these calls. */
  propose(proposal: Proposal, host = ""): void {
    const queue = this.#byHost.get(host) ?? new Queue<Proposal>();
    queue.push(proposal);
    if (queue.size > 1) return;
    this.#byHost.set(host, queue);
    this.#link.wake();
  }

  /** Returns the proposals of a batch that is about to be applied; none if it is another's. */
  take({ name, value }: StoredBatch): readonly Proposal[] {
    if (!name.startsWith(`${this.#instance}/`)) return [];
    const flight = this.#flight;
    if (flight?.name !== name || !flight.value.equals(value)) {
      throw new Error(`the log has a batch ${name} that this instance is not writing`);
    }
    this.#flight = null;
    return flight.proposals;
  }

  /** Writes batches until the link ends. @throws Error if the instance can write no more. */
  async run(): Promise<never> {
    // The first batch never waits, because its instance may be the one that has to trim the log.
    const hasSpace = (): boolean => this.#log.fullness < 1 || this.#number === 1;
    for (;;) {
      await this.#link.until(() => this.#flight === null && this.#byHost.size > 0 && hasSpace());
      await this.#link.nextIteration();
      const flight = this.#nextFlight();
      if (flight.proposals.length === 0) continue;
      this.#flight = flight;
      this.refusal = await this.#send(flight);
      if (this.refusal === null) {
        this.#number++;
        continue;
      }
      if (this.#number === 1) throw this.refusal;
      this.#flight = null;
      const code = REFUSALS[this.refusal.code] ?? Code.systemError;
      for (const proposal of flight.proposals) proposal.done(code);
    }
  }

  /** Updates `refusal` without a change to the cluster. */
  async probe(): Promise<void> {
    this.refusal = await checkWritable(this.#link).then(
      () => null,
      (error: EtcdError) => error,
    );
  }

  #nextFlight(): Flight {
    const { clock } = this.#link;
    const encoder = new BatchEncoder(this.#log.machine.settings.rules, clock.wallMs());
    const proposals: Proposal[] = [];
    // The loop also visits each queue that it moves to the end of the map.
    for (const [host, queue] of this.#byHost) {
      const { entry } = queue.peek()!;
      if (entry !== null && !encoder.add(entry)) break;
      const proposal = queue.shift()!;
      if (entry !== null) proposals.push(proposal);
      this.#byHost.delete(host);
      if (queue.size > 0) this.#byHost.set(host, queue);
    }
    const name = batchName(this.#instance, this.#number);
    return { name, value: encoder.finish(), proposals, startMs: clock.monotonicMs() };
  }

  /** Returns null once the batch is in the log, or an error if it can never get there. */
  async #send(flight: Flight): Promise<EtcdError | null> {
    const link = this.#link;
    const { kv } = link.store;
    const key = Key.instances + this.#instance;
    const record = JSON.stringify({ batch: this.#number, rules: RULES_VERSION });
    const txn = this.#txnOf(flight, key, record);
    let isInDoubt = false;
    for (let attempt = 0; this.#flight === flight; attempt++) {
      const limits = link.limits(Math.min(FIRST_ATTEMPT_MS * 2 ** attempt, BACKGROUND_CALL_MS));
      try {
        const result = await kv.runTxn(txn, limits).catch((error: EtcdError) => {
          if (error.code in REFUSALS || isTooLarge(error)) return (this.refusal = error);
          isInDoubt ||= error.mayHaveApplied;
          throw error;
        });
        const isRefused = result instanceof EtcdError;
        if (!isRefused && result.succeeded) break;
        // An earlier attempt may have succeeded, and etcd applies the write that exceeds its quota.
        if ((await kv.range(key, limits)).kvs[0]?.text() === record) break;
        if (!isRefused) throw new Error("the instance's lease has ended, or the log was replaced");
        if (!isInDoubt) return result;
      } catch (error) {
        if (!(error instanceof EtcdError) || error.code === "LeaseNotFound") throw error;
      }
      await link.sleep(RETRY_MS.unavailable);
    }
    return null;
  }

  #txnOf({ name, value }: Flight, key: string, record: string): TxnParts {
    return {
      compare: [
        compare.version(key, "=", this.#number - 1),
        // A restored cluster may have the instance's key, but not all batches that it has applied.
        compare.version(Key.head, ">", this.#log.position.batches - 1),
      ],
      success: [
        ops.put(key, record, { lease: this.#lease }),
        ops.put(Key.head, name),
        ops.put(Key.log + name, value),
      ],
    };
  }
}
