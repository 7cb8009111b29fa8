// The only path by which records change: plan, check the permissions, commit, repeat on a conflict.

import { compare, EtcdError, ops } from "../../../client/index.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { isWriteStop } from "../../common/follow/failure.ts";
import { isRefused } from "../../common/tokens.ts";
import { CALL_TIMEOUT_MS, type FollowOptions } from "../store/follower.ts";
import { type ConsulMirror, RIGHTS_REMEDY } from "../store/mirror.ts";
import { type Need, WritePlan } from "../store/plan.ts";
import { isIn, type Stored } from "../store/state.ts";
import { CHECKS, clusterKey, RENEWALS, tableOf, VALUES } from "../store/tables.ts";
import { cascade, repairSome } from "./repair.ts";

/** The part of the state's memory that keys may fill. It leaves room for the catalog. */
const KEYS_FRACTION = 0.4;
/** The part that all records of callers may fill. It leaves room for the results of checks. */
export const RECORDS_FRACTION = 0.6;
/**
 * The state does not count the writes that are in flight. While they exceed this part of its
 * memory, large writes wait, so that a burst cannot pass the limits above by much.
 */
const IN_FLIGHT_FRACTION = 1 / 64;
const SMALL_WRITE_BYTES = 4096;
const DOCTOR_REMEDY = "run `skeinctl doctor` for the next steps";
/** Refusals that last until an operator acts, with their remedies. */
const REMEDIES: Readonly<Record<string, string>> = {
  NoSpace: "compact and defragment the cluster, and disarm its alarm",
  PrefixQuotaExceeded: DOCTOR_REMEDY,
  PermissionDenied: RIGHTS_REMEDY,
};
const NO_SPACE: ReadonlySet<string> = new Set(["NoSpace", "PrefixQuotaExceeded"]);
/** Such a refusal is reported for this long. Most checks try again sooner. */
const REFUSAL_MS = 30_000;
/** Enough for the address and the status of a probe. */
export const SHORT_OUTPUT_CHARACTERS = 128;

/** The caller of a write. */
export interface Requester {
  /** Its `host:port`, for the audit log. */
  readonly address: string;
  /** @throws HttpError 403 */
  authorize(needs: readonly Need[]): Promise<void>;
  /** Runs `work` in the caller's share of time. */
  step<T>(work: () => T): Promise<T>;
}

/** Fills a plan. It may be called several times, and must have no other effect. */
export type Planner<T> = (plan: WritePlan) => T;

/** The planner's result, and the revision of its transaction; 0 if it has changed nothing. */
export interface Committed<T> {
  readonly result: T;
  readonly revision: number;
}

/** `rest` has the repairs that did not fit. `conflict` names the queue for the next attempt. */
type Attempt<T> = (Committed<T> & { readonly rest: string[] }) | { readonly conflict: string };

/** Invariant: a transaction with an unknown outcome is never repeated. Its caller gets an error. */
export class ConsulWriter {
  readonly #options: FollowOptions;
  readonly #mirror: ConsulMirror;
  /** The last write that waits for its turn: by key after a conflict, and at "" for its size. */
  readonly #queues = new Map<string, Promise<unknown>>();
  #inFlightBytes = 0;
  #refusal = { reason: "", untilMs: -Infinity };
  /** When `probeRenewal` last found that the cluster takes no renewal, by `nowMs`. */
  #fullMs = -Infinity;

  constructor(options: FollowOptions, mirror: ConsulMirror) {
    this.#options = options;
    this.#mirror = mirror;
  }

  /** Why the agent's own writes, such as the results of checks, are refused; null if they work. */
  get problem(): string | null {
    return this.#options.nowMs() < this.#refusal.untilMs ? this.#refusal.reason : null;
  }

  newPlan(): WritePlan {
    const sinceMs = Math.max(this.#mirror.reachableSinceMs, this.#fullMs);
    return new WritePlan(this.#mirror.state, this.#options.nowMs(), sinceMs);
  }

  /** A linearizable write; the program's own without `requester`. @throws HttpError, EtcdError */
  async write<T>(planner: Planner<T>, requester?: Requester): Promise<Committed<T>> {
    const { platform } = this.#options.client;
    const deadlineMs = platform.monotonicMs() + CALL_TIMEOUT_MS;
    const retry = async () => {
      while (platform.monotonicMs() < deadlineMs) {
        await this.#mirror.sync();
        const attempt = await this.attempt(planner, requester);
        if ("result" in attempt) return attempt;
      }
      throw new HttpError(429, "Too many concurrent writes; retry later");
    };
    await this.#mirror.sync();
    const first = await this.attempt(planner, requester);
    const done = "result" in first ? first : await this.#inTurn(first.conflict, retry);
    await this.#mirror.expect(done.revision);
    if (done.rest.length > 0) await this.#finish(done.rest);
    return done;
  }

  /** Like the program's own `write`, but asks the cluster nothing if the state needs no change. */
  async ensure(planner: Planner<void>): Promise<void> {
    const trial = this.newPlan();
    planner(trial);
    if (trial.writes.size > 0) await this.write(planner);
  }

  /** True if the cluster decides on a permission to write within `timeoutMs`. Changes nothing. */
  checksWrites(timeoutMs: number): Promise<boolean> {
    const { client, prefixes } = this.#options;
    const failure = [ops.delete(clusterKey(prefixes, "state/filler"))];
    return client.kv.runTxn({ failure }, { timeoutMs }).then(() => true, isRefused);
  }

  /** Restarts all sessions' TTLs if the cluster would refuse this renewal. Changes no key. */
  async probeRenewal(renewalKey: string): Promise<void> {
    const { client, prefixes, nowMs } = this.#options;
    const key = clusterKey(prefixes, renewalKey);
    const txn = { compare: [compare.version(key, "<", 0)], success: [ops.put(key, '""')] };
    await client.kv.runTxn(txn, { timeoutMs: CALL_TIMEOUT_MS }).catch((error: unknown) => {
      if (!(error instanceof EtcdError)) throw error;
      // The mirror reports an outage.
      if (!NO_SPACE.has(error.code) && !isWriteStop(error)) return;
      this.#fullMs = nowMs();
      this.#noteRefusal(error);
    });
  }

  /** One try, on the state as it is now. @throws HttpError, EtcdError */
  async attempt<T>(planner: Planner<T>, requester?: Requester): Promise<Attempt<T>> {
    const { client, prefixes, bytesMax } = this.#options;
    const prepare = () => {
      const plan = this.newPlan();
      const result = planner(plan);
      // The consequences of a permitted write need no permission.
      const needs = [...plan.needs];
      limitGrowth(plan, plan.state.bytes / bytesMax, requester !== undefined);
      const bytes = [...plan.writes.values()].reduce(
        (sum, each) => sum + (each ? sizeOf(each) : 0),
        0,
      );
      const rest = cascade(plan);
      const [conflict = ""] = plan.writes.keys();
      return { result, needs, rest, conflict, bytes, txn: plan.toTxn(prefixes) };
    };
    const { result, needs, rest, conflict, bytes, txn } = await (requester?.step(prepare) ??
      prepare());
    await requester?.authorize(needs).catch((error: unknown) => {
      // The question about a permission to write is a write itself.
      if (error instanceof EtcdError && isWriteStop(error)) this.#noteRefusal(error);
      throw error;
    });
    if (txn === null) return { result, revision: 0, rest };
    const isBusy = this.#inFlightBytes > IN_FLIGHT_FRACTION * bytesMax;
    if (requester && isBusy && bytes > SMALL_WRITE_BYTES) return { conflict: "" };
    const options = {
      timeoutMs: CALL_TIMEOUT_MS,
      ...(requester && { forwardedFor: requester.address }),
    };
    this.#inFlightBytes += bytes;
    try {
      const { succeeded, header } = await client.kv.runTxn(txn, options);
      return succeeded ? { result, revision: header.revision, rest } : { conflict };
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      // Other refusals concern only this caller.
      if (!requester || error.code === "NoSpace" || isWriteStop(error)) this.#noteRefusal(error);
      throw error;
    } finally {
      this.#inFlightBytes -= bytes;
    }
  }

  #noteRefusal(error: EtcdError): void {
    const remedy = isWriteStop(error) ? DOCTOR_REMEDY : REMEDIES[error.code];
    if (remedy === undefined) return;
    const reason = `the catalog may be out of date: ${error.message}; ${remedy}`;
    this.#refusal = { reason, untilMs: this.#options.nowMs() + REFUSAL_MS };
  }

  /** Makes the remaining repairs of a write. If that fails, the janitor makes them. */
  async #finish(keys: readonly string[]): Promise<void> {
    try {
      while (keys.length > 0) keys = (await this.write((plan) => repairSome(plan, keys))).result;
    } catch {
      // The write itself has succeeded.
    }
  }

  /** Without turns, n concurrent writes of one key would take n² attempts. */
  async #inTurn<T>(key: string, work: () => Promise<T>): Promise<T> {
    const turn = (this.#queues.get(key) ?? Promise.resolve()).then(work, work);
    this.#queues.set(key, turn);
    return turn.finally(() => this.#queues.get(key) === turn && this.#queues.delete(key));
  }
}

/** In a full store, shortens the outputs of checks, and refuses all other growth for callers. */
export function limitGrowth(plan: WritePlan, usedFraction: number, mayRefuse: boolean): void {
  const { state } = plan;
  for (const entry of plan.writes.values()) {
    if (entry === undefined || tableOf(entry.key) === RENEWALS) continue;
    const fraction = tableOf(entry.key) === VALUES ? KEYS_FRACTION : RECORDS_FRACTION;
    if (usedFraction < fraction) continue;
    const before = state.get(entry.key);
    if (mayRefuse && (before === undefined || sizeOf(entry) > sizeOf(before))) {
      const remedy = "delete keys or services, or raise --memory-limit";
      throw new HttpError(507, `No memory for more data; ${remedy}`);
    }
    if (!isIn(CHECKS, entry)) continue;
    const Output = entry.record.Output.slice(0, SHORT_OUTPUT_CHARACTERS);
    plan.write(entry.key, { ...entry.record, Output });
  }
}

/** Leaves out the result of a check, which must stay true even in a full store. */
function sizeOf(entry: Stored): number {
  if (isIn(VALUES, entry)) return entry.record.length;
  return JSON.stringify({ ...(entry.record as object), Status: "", Output: "" }).length;
}
