import { findViolation, type Operation } from "../../../src/sim/checker/register.ts";
import { ABSENT, type Outcome } from "./registers.ts";
import type { Request } from "./requests.ts";
import { Violation } from "../seeds/violation.ts";

/** An acknowledged command. The log must always have it at this index. */
export interface Acknowledged {
  readonly client: number;
  readonly number: number;
  readonly revision: number;
}

/** A request in flight. */
export interface Call {
  readonly request: Request;
  readonly callMs: number;
  /** The last index that any member had committed when the request was made. */
  readonly committed: number;
}

interface Span {
  readonly callMs: number;
  readonly returnMs: number;
  readonly revision: number;
  readonly isWrite: boolean;
}

/** Records all requests and answers, and checks that they are linearizable. */
export class History {
  readonly acknowledged: Acknowledged[] = [];
  /** Number of requests with an answer, and of those without. */
  answered = 0;
  unanswered = 0;
  readonly #byKey = new Map<number, Operation[]>();
  readonly #spans: Span[] = [];
  /** How old the state in answers to reads may be, in ms; 0 unless reads rely on a lease. */
  readonly #staleMs: number;

  constructor(staleMs: number) {
    this.#staleMs = staleMs;
  }

  /** To be called when a request was answered, or with null when the client gave up. */
  returned(call: Call, returnMs: number, outcome: Outcome | null): void {
    const { request, callMs } = call;
    if (outcome === null) this.unanswered += 1;
    else this.#answered(call, outcome);
    if (request.kind === "read") {
      if (outcome === null) return;
      const earlierMs = callMs - this.#staleMs;
      this.#add(request.key, {
        callMs: earlierMs,
        returnMs,
        reads: outcome.before,
        writes: null,
      });
      if (this.#staleMs > 0) return;
      this.#spans.push({ callMs, returnMs, revision: outcome.revision, isWrite: false });
    } else if (request.kind === "command") {
      const { key, value, expected, client, number } = request.command;
      if (outcome === null) {
        const returnMs = Number.POSITIVE_INFINITY;
        this.#add(key, { callMs, returnMs, reads: expected, writes: value });
        return;
      }
      const { before, isWritten, revision } = outcome;
      this.#add(key, { callMs, returnMs, reads: before, writes: isWritten ? value : null });
      this.#spans.push({ callMs, returnMs, revision, isWrite: true });
      this.acknowledged.push({ client, number, revision });
    }
  }

  /**
   * Checks that an answer contains everything that was committed before the request. @throws
   * Violation
   */
  #answered({ request: { kind }, committed }: Call, { revision }: Outcome): void {
    this.answered += 1;
    if (kind === "command" ? revision > committed : revision >= committed) return;
    if (kind === "read" && this.#staleMs > 0) return;
    const what = `a ${kind} has revision ${revision}`;
    throw new Violation("answer", `${what}, when it was called ${committed} was committed`);
  }

  /** To be called at the end. @throws Violation when the answers are not linearizable. */
  check(): void {
    for (const [key, operations] of this.#byKey) {
      const found = findViolation(operations, ABSENT);
      if (found === null) continue;
      throw new Violation("answer", `register ${key} is not linearizable: ${describe(found)}`);
    }
    this.#checkRevisions();
  }

  /**
   * Checks the order across registers: a request that begins after another one has returned must
   * see at least as much.
   */
  #checkRevisions(): void {
    const byCall = this.#spans.toSorted((a, b) => a.callMs - b.callMs);
    const byReturn = this.#spans.toSorted((a, b) => a.returnMs - b.returnMs);
    let seen = 0;
    let at = 0;
    for (const span of byCall) {
      for (; byReturn[at]!.returnMs < span.callMs; at += 1) {
        seen = Math.max(seen, byReturn[at]!.revision);
      }
      if (span.revision > seen || (span.revision === seen && !span.isWrite)) continue;
      const what = `${span.isWrite ? "a command" : "a read"} called at ${span.callMs.toFixed(1)}`;
      throw new Violation("answer", `${what} has revision ${span.revision}, ${seen} was seen`);
    }
  }

  #add(key: number, operation: Operation): void {
    const known = this.#byKey.get(key);
    if (known === undefined) this.#byKey.set(key, [operation]);
    else known.push(operation);
  }
}

function describe({ callMs, returnMs, reads, writes }: Operation): string {
  const span = `${callMs.toFixed(1)} to ${returnMs.toFixed(1)} ms`;
  return `found ${reads}, wrote ${writes}, from ${span}`;
}
