/**
 * Proves that a copy of some keys is up to date.
 *
 * A watch alone cannot prove that: a member that is cut off keeps answering progress requests for
 * a while. So a cheap linearizable read regularly asks for the cluster's revision.
 *
 * Invariant: the copy has every write that was acknowledged before `confirmedAtMs`.
 */
import { type ReadPoint, readPoint } from "../concurrency/watch-after.ts";
import { deadlineExceeded } from "../transport/channel.ts";
import { pause } from "../transport/pause.ts";
import type { ClientView } from "../view.ts";
import { MONITORED_PROGRESS_MS, type Snapshot } from "./follow.ts";

/** The pause between two checks, and the timeout of one. It leaves time for a progress report. */
const CHECK_MS = MONITORED_PROGRESS_MS + 1000;
/** A confirmation counts for this long. It covers a check, an election and a reread. */
const CONFIRMED_MS = 10_000;

/** The cluster was at `revision` at some time after `askedAtMs`. */
interface Check {
  readonly revision: number;
  readonly askedAtMs: number;
}

/** Compares the revision of a copy with that of the cluster. */
export class Freshness {
  /** In the platform's monotonic time. */
  confirmedAtMs = -Infinity;
  readonly #client: ClientView;
  /** Why the last check has failed, until the next confirmation. */
  #failure: Error | null = null;
  /** The read that the watch continues; null while the keys are being read. */
  #read: ReadPoint | null = null;
  #revision = 0;
  /** The checks whose revision the copy has not reached yet, oldest first. */
  #pending: Check[] = [];

  constructor(client: ClientView) {
    this.#client = client;
  }

  /** Why the copy may be out of date; null if it was confirmed recently. */
  get doubt(): Error | null {
    const ageMs = this.#client.platform.monotonicMs() - this.confirmedAtMs;
    if (this.#failure !== null || ageMs < CONFIRMED_MS) return this.#failure;
    return deadlineExceeded(`the cluster has not confirmed the value for ${Math.round(ageMs)} ms`);
  }

  /** Records that the watch has ended. The next read may find another history. */
  recordInterruption(): void {
    this.#read = null;
    this.#pending = [];
  }

  /** Records that the copy now shows this snapshot. */
  record({ revision, askedAtMs }: Snapshot<unknown>): void {
    this.#revision = revision;
    if (askedAtMs !== undefined) {
      this.#read = readPoint(this.#client, revision);
      this.#confirm(askedAtMs);
    }
    while (this.#pending.length > 0 && this.#pending[0]!.revision <= revision) {
      this.#confirm(this.#pending.shift()!.askedAtMs);
    }
  }

  /**
   * Checks until `signal` aborts. Calls `reread` if the watch stands still behind the cluster: its
   * member hangs, or it cannot report progress, like etcd's gRPC proxy.
   */
  async monitor(prefix: string, signal: AbortSignal, reread: () => void): Promise<void> {
    for (;;) {
      const before = this.#revision;
      await pause(this.#client.platform, CHECK_MS, signal);
      if (signal.aborted) return;
      if (this.#pending.length > 0 && this.#revision === before) reread();
      else await this.#check(prefix || "\0", signal);
    }
  }

  async #check(key: string, signal: AbortSignal): Promise<void> {
    const client = this.#client;
    const askedAtMs = client.platform.monotonicMs();
    const read = this.#read;
    const shown = this.#revision;
    try {
      const options = { countOnly: true, timeoutMs: CHECK_MS, signal };
      const { revision } = (await client.kv.range(key, options)).header;
      // A lower revision is from a restored store. The client ends the watch when it sees that.
      if (read === null || read !== this.#read || revision < shown) return;
      // After a reconnection, only the watch can show that the history is still the same.
      const isSameHistory = read.reconnections === client.reconnections;
      if (isSameHistory && revision <= this.#revision) this.#confirm(askedAtMs);
      else this.#pending.push({ revision, askedAtMs });
    } catch (error) {
      if (this.confirmedAtMs <= askedAtMs) this.#failure = error as Error;
    }
  }

  #confirm(atMs: number): void {
    this.confirmedAtMs = Math.max(this.confirmedAtMs, atMs);
    this.#failure = null;
  }
}
