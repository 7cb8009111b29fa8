import { Heap } from "../../base/heap.ts";
import { type Client, compare, type Op, ops } from "../../client/index.ts";
import type { Clock } from "../../platform/clock.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import { encodeNode, guard, keyOf, type TreeNode } from "./layout.ts";
import { removeAs } from "./store.ts";

/** The longest sleep. A timer cannot wait for as long as a TTL can last. */
const SLEEP_MS_MAX = 86_400_000;
/**
 * A node of unknown age gets its whole TTL again. Beyond this time, the wall clock decides instead.
 * Otherwise regular restarts would keep a node with a long TTL for ever.
 */
const SCANNED_TTL_MS_MAX = 3_600_000;
/** Deletions in flight. They share the cluster's disk syncs. */
const BATCH_MAX = 64;
/** A deletion that takes longer is tried again. */
const TIMEOUT_MS = 5000;

interface Deadline {
  /** Without its value. */
  readonly node: TreeNode;
  /** The time of the next attempt, in monotonic ms. */
  dueMs: number;
  failures: number;
  heapIndex: number;
}

export interface ExpirerOptions {
  /** May write the whole reserved prefix. */
  readonly client: Client;
  readonly clock: Clock;
  readonly onExpired: () => void;
  readonly onError: (error: Error) => void;
}

/**
 * Deletes nodes at the end of their TTL. Every server of the v2 API does that, with a guard, so
 * exactly one succeeds and a node that was renewed meanwhile stays. A server counts the TTL from
 * the moment at which it has seen the write, so that no wrong clock deletes a node early.
 */
export class Expirer {
  readonly #options: ExpirerOptions;
  readonly #deadlines = new Map<string, Deadline>();
  readonly #heap = new Heap<Deadline>(
    (a, b) => a.dueMs - b.dueMs || a.node.revision - b.node.revision,
    (deadline, index) => (deadline.heapIndex = index),
  );
  #timer = 0;
  #isDeleting = false;

  constructor(options: ExpirerOptions) {
    this.#options = options;
  }

  /** Records the current state of a path; null if its node was removed. */
  update(path: string, node: TreeNode | null, source: "watched" | "scanned" = "watched"): void {
    const old = this.#deadlines.get(path);
    if (old !== undefined && old.heapIndex >= 0) this.#heap.removeAt(old.heapIndex);
    this.#deadlines.delete(path);
    if (node === null || node.expiresMs === null) return;
    // An in-order key rewrites its directory, which does not begin the TTL again.
    const isRewrite =
      node.isDirectory && old?.node.expiresMs === node.expiresMs && old.node.ttl === node.ttl;
    const deadline = {
      node: { ...node, value: "" },
      dueMs: isRewrite ? old.dueMs : this.#dueMs(node.expiresMs, node.ttl, source === "scanned"),
      failures: 0,
      heapIndex: -1,
    };
    this.#deadlines.set(path, deadline);
    this.#heap.push(deadline);
    if (this.#heap.peek() === deadline) this.#schedule();
  }

  /** Forgets all nodes, which leaves no timer. */
  clear(): void {
    for (const path of this.#deadlines.keys()) this.update(path, null);
    this.#options.clock.cancelTimer(this.#timer);
  }

  #dueMs(expiresMs: number, ttl: number | null, isScanned: boolean): number {
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const leftMs = expiresMs - clock.wallMs();
    if (ttl === null) return nowMs + leftMs;
    const ttlMs = ttl * 1000;
    return nowMs + (isScanned ? Math.min(ttlMs, Math.max(leftMs, SCANNED_TTL_MS_MAX)) : ttlMs);
  }

  #schedule(): void {
    const { clock } = this.#options;
    const first = this.#heap.peek();
    if (first === undefined || this.#isDeleting) return;
    const delayMs = Math.min(Math.max(first.dueMs - clock.monotonicMs(), 0), SLEEP_MS_MAX);
    clock.cancelTimer(this.#timer);
    this.#timer = clock.startTimer(delayMs, () => void this.#deleteDue());
  }

  async #deleteDue(): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs();
    const due: Deadline[] = [];
    while (due.length < BATCH_MAX && (this.#heap.peek()?.dueMs ?? Infinity) <= nowMs) {
      due.push(this.#heap.pop()!);
    }
    this.#isDeleting = true;
    await Promise.all(due.map((deadline) => this.#delete(deadline)));
    this.#isDeleting = false;
    this.#schedule();
  }

  /** If the guard fails, `update` will bring the newer state. */
  async #delete(deadline: Deadline): Promise<void> {
    const { client, clock, onExpired, onError } = this.#options;
    const { node } = deadline;
    const key = keyOf(node.path);
    // In-order keys rewrite their directory with the same value, which must not delay its expiry.
    // The first value of a directory lacks its created index, so no later value equals it.
    const isSame = node.isDirectory && node.action === null && node.createdIndex !== node.revision;
    const guards = [isSame ? compare.value(key, "=", encodeNode(node)) : guard.unchanged(node)];
    const run = (success: Op[]) =>
      client.kv.runTxn({ compare: guards, success }, { timeoutMs: TIMEOUT_MS });
    try {
      const removal = ops.delete(key, { prefix: node.isDirectory });
      if ((await removeAs("expire", [removal], run)).succeeded) onExpired();
    } catch (error) {
      if (this.#deadlines.get(node.path) !== deadline) return;
      // The node goes behind those that are due, so it holds none of them up.
      deadline.dueMs = clock.monotonicMs() + backoffMs("background", deadline.failures++);
      this.#heap.push(deadline);
      onError(error as Error);
    }
  }
}
