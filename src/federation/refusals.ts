/** The federation's reasons why a member refuses reads or writes. All health signals show them. */
import { Queue } from "../base/queue.ts";
import { SynchronousState } from "../proto/gen/skeinpb.ts";
import { RequestField } from "../proto/log-request.ts";
import type { WireError } from "../rpc/errors.ts";
import type { RpcMethod } from "../rpc/methods.ts";
import type { Refusal } from "../rpc/refusal.ts";
import { Code } from "../rpc/rpc.ts";
import { type Context, delaysStandbys } from "./context.ts";
import { differenceOf } from "./admin/difference.ts";
import { type PrimaryDuties, SILENT_MS } from "./duties.ts";
import { requestFieldOf } from "./entries.ts";
import type { Fencing } from "./fencing.ts";
import type { Links } from "./links.ts";
import { isSuperseded, nameOf, VACANT, wantedStandby } from "./shared.ts";

/** A switch-over holds requests back for a shorter time, and fails none. */
const REPORT_AFTER_MS = 1000;
/** After this time writes fail with the reason, and clients that require a leader are sent away. */
const CUT_OFF_MS = 10_000;
/** A write has waited for the synchronous standby for this long, or would have: two reports. */
const STALLED_MS = 2000;

/** These reasons do not end by themselves, so no request waits for their end. */
const NEED_OPERATOR: ReadonlySet<string | undefined> = new Set(["FENCED", "STANDBY_DIFFERS"]);

const REJOINING =
  "this cluster waits for a seed from the primary; to continue with its own data instead, run " +
  "skeinctl federation promote --force here";

const INSTALLING: WireError = {
  code: Code.unavailable,
  message: "skein: this standby is installing the primary's database; try again",
};

const AUTH_ENABLED: WireError = {
  code: Code.unavailable,
  message: "skein: this standby has enabled authentication; log in and try again",
};

/** Sends a standby away from a member of the primary; see `delaysStandbys`. */
export const SLOW_DISK: WireError = {
  code: Code.unavailable,
  message: "skein: this member's disk is slow; use another member",
};

interface RefusalSources {
  readonly links: Links;
  readonly duties: PrimaryDuties;
  readonly fencing: Fencing;
  /** False after a start, until the other clusters have had their chance to fence this one. */
  readonly hasAsked: () => boolean;
  /** The latest errors of the calls to other clusters. */
  readonly problem: () => string;
}

/** Requests wait through a short outage. Writes get the reason as their error in a longer one. */
export class Refusals {
  readonly #context: Context;
  readonly #sources: RefusalSources;
  readonly #startedMs: number;
  /** When this member could last serve reads, and writes; null if not since its start. */
  #readableMs: number | null = null;
  #writableMs: number | null = null;
  /** The reason at the last tick, and when it began. */
  #name: string | undefined;
  #namedMs = 0;
  /** That reason has lasted for so long that writes should not wait for its end. */
  #isLasting = false;
  /** When this standby last had no primary to follow. */
  #aloneMs: number;
  /** The oldest request that waits for the synchronous standby, and since when. */
  #oldest = { sequence: 0, sinceMs: 0 };
  /** The newest waiting request at each tick at which it was a new one, oldest first. */
  readonly #arrivals = new Queue<{ readonly sequence: number; readonly atMs: number }>();
  #lastArrival = 0;
  #wasFenced = false;
  #wasSlow = false;

  constructor(context: Context, sources: RefusalSources) {
    this.#context = context;
    this.#sources = sources;
    this.#startedMs = this.#aloneMs = context.now();
  }

  /** True if linearizable reads have been impossible for long. */
  get isCutOff(): boolean {
    return this.#context.now() - (this.#readableMs ?? this.#startedMs) >= CUT_OFF_MS;
  }

  /** The error for new writes, or null if they should be tried. */
  get writeError(): WireError | null {
    const reason = this.#isLasting ? this.#reason() : null;
    return reason === null || reason.name !== this.#name ? null : errorOf(reason);
  }

  /** The reason for the health signals, or null. */
  get reported(): Refusal | null {
    const reason = this.#reason();
    const sinceMs = this.#writableMs ?? Number.NEGATIVE_INFINITY;
    const isBrief = this.#context.now() - sinceMs < REPORT_AFTER_MS;
    const isFinal = reason?.refusesSerializableReads || NEED_OPERATOR.has(reason?.name);
    return isBrief && !isFinal ? null : reason;
  }

  /** Call on each tick. */
  tick(): void {
    const { state, now } = this.#context;
    const nowMs = now();
    const sequence = state.queue.first?.sequence ?? 0;
    if (sequence === 0 || sequence !== this.#oldest.sequence)
      this.#oldest = { sequence, sinceMs: nowMs };
    this.#noteArrivals();
    if (this.#sources.links.current === undefined) this.#aloneMs = nowMs;
    const reason = this.#reason();
    if (reason === null) this.#writableMs = nowMs;
    if (reason?.refusesReads !== true) this.#readableMs = nowMs;
    // Another reason often shows that the outage is ending, so writes wait again.
    if (reason?.name !== this.#name) {
      this.#name = reason?.name;
      this.#namedMs = nowMs;
    }
    this.#isLasting =
      reason !== null && (nowMs - this.#namedMs >= CUT_OFF_MS || NEED_OPERATOR.has(reason.name));
  }

  #noteArrivals(): void {
    const { state, now } = this.#context;
    const arrivals = this.#arrivals;
    const oldest = state.queue.first?.sequence ?? Infinity;
    while ((arrivals.peek()?.sequence ?? Infinity) < oldest) arrivals.shift();
    const sequence = state.queue.size > 0 ? state.shared!.sequence : 0;
    if (sequence > this.#lastArrival) arrivals.push({ sequence, atMs: now() });
    this.#lastArrival = sequence;
  }

  /** A new fence also ends the calls that would go on for ever: streams, and waiting locks. */
  update(): void {
    const isFenced = this.#sources.fencing.fence !== undefined;
    if (isFenced && !this.#wasFenced) this.#endLongCalls((method) => this.admit(method));
    this.#wasFenced = isFenced;
    const isSlow = delaysStandbys(this.#context);
    if (isSlow && !this.#wasSlow)
      this.#endLongCalls(({ path }) => (path === "skeinpb.Changes/Stream" ? SLOW_DISK : null));
    this.#wasSlow = isSlow;
  }

  /**
   * Call before a request is applied. A standby that lagged or was rolled back has admitted streams
   * without a login, perhaps long after the primary had enabled authentication.
   */
  applying(data: Uint8Array): void {
    const { state, host } = this.#context;
    if (state.isPrimary || host.authStore.isEnabled) return;
    if (requestFieldOf(data) !== RequestField.authEnable) return;
    this.#endLongCalls(({ kind, withoutData }) =>
      kind !== "unary" && withoutData === "refused" ? AUTH_ENABLED : null,
    );
  }

  #endLongCalls(errorFor: (method: RpcMethod) => WireError | null): void {
    const { calls } = this.#context.host.dispatcher;
    for (const callId of calls.select(({ method }) => method.isLongLived)) {
      const call = calls.find(callId);
      const error = call && errorFor(call.method);
      if (error !== null) calls.abort(callId, error);
    }
  }

  /** Refuses calls while this cluster has no data that it may show. */
  admit({ path, withoutData }: RpcMethod): WireError | null {
    // No later entry applies to this database, so a backup could not continue from it.
    if (this.#context.state.isBlocked && path === "skeinpb.Changes/Snapshot") return INSTALLING;
    const reason = this.#withoutData();
    if (reason === null || withoutData === "allowed") return null;
    const savesOwnData = withoutData === "ifFencedWithoutSeed" && !this.#context.state.stored?.seed;
    const isAllowed = reason.name === "FENCED" && (savesOwnData || withoutData === "ifFenced");
    return isAllowed ? null : errorOf(reason);
  }

  #reason(): Refusal | null {
    const { isStandby } = this.#context;
    return this.#withoutData() ?? (isStandby() ? this.#ofStandby() : this.#ofPrimary());
  }

  #withoutData(): Refusal | null {
    const { fence } = this.#sources.fencing;
    if (fence !== undefined)
      return refusingAll("FENCED", fence.isRejoining ? REJOINING : fence.reason);
    if (this.#context.state.shared !== undefined || !this.#context.isStandby()) return null;
    return refusingAll("UNSEEDED", "this standby has no data yet; see skeinctl federation status");
  }

  #ofPrimary(): Refusal | null {
    const { state, mayServe } = this.#context;
    const { fencing, hasAsked } = this.#sources;
    if (mayServe()) return this.#ofSynchronousMode();
    if (!hasAsked()) return refusingReads("STARTING", "this member is looking for other clusters");
    if (fencing.highestEpoch > state.epoch!.number) {
      return refusingReads(
        "NO_PRIMARY",
        `epoch ${fencing.highestEpoch} has superseded this primary`,
      );
    }
    return refusingReads(
      "NO_WITNESS_LEASE",
      `the primary has no lease at the witness${inParentheses(this.#sources.problem())}. If the ` +
        "witness is lost and no standby has taken over, run skeinctl federation configure " +
        "--no-witness --force",
    );
  }

  #ofSynchronousMode(): Refusal | null {
    const { state, now, timeoutMs } = this.#context;
    const { duties, links } = this.#sources;
    const { shared } = state;
    if (shared === undefined || shared.state === SynchronousState.OFF) return null;
    const heardMs = duties.reports.get(shared.waitsFor)?.atMs ?? Number.NEGATIVE_INFINITY;
    const isStalled = now() - Math.min(heardMs, this.#oldest.sinceMs) >= STALLED_MS;
    // On a thin link the standby makes progress, but each write times out before its turn.
    const isOverloaded = now() - (this.#arrivals.peek()?.atMs ?? now()) >= timeoutMs;
    if (!isStalled && !isOverloaded) return null;
    // The operator has just lifted the mode, and the next step releases the writes.
    if (wantedStandby(shared) === 0) return null;
    const cause = inParentheses(links.problemOf(shared.waitsFor));
    const name = nameOf(shared, shared.waitsFor);
    const replace =
      wantedStandby(shared) === VACANT
        ? "It was removed, so start a new standby with its name"
        : `If its data is lost, run skeinctl federation remove ${name}, and start it anew`;
    const message =
      `writes wait for the synchronous standby ${name}${cause}. ${replace}. ` +
      "To continue without it, run skeinctl federation configure --asynchronous";
    return { name: "NO_SYNCHRONOUS_STANDBY", message, refusesReads: false };
  }

  #ofStandby(): Refusal | null {
    const { state, now } = this.#context;
    const { links, duties, problem } = this.#sources;
    const difference = differenceOf(this.#context);
    if (difference !== "") return refusingReads("STANDBY_DIFFERS", difference);
    if (links.primary === undefined) {
      return refusingReads(
        "NO_PRIMARY",
        `this standby has no primary${inParentheses(problem())}. ${this.#remedyWithoutPrimary()}`,
      );
    }
    const { refusal } = links.primary.view!;
    // A standby's own reports come back to it through the primary's log.
    const followedMs = Math.max(duties.reports.get(state.stored!.id)?.atMs ?? 0, this.#aloneMs);
    const isBehind = Math.max(now() - followedMs, links.behindMs) > SILENT_MS;
    if (links.current === undefined || isBehind) {
      const message = `this standby has not caught up with the primary${inParentheses(problem())}`;
      return refusingReads("STANDBY_BEHIND", message);
    }
    return refusal ?? null;
  }

  /** A second promotion would make two primaries, and give up the writes of the first. */
  #remedyWithoutPrimary(): string {
    const { state, ownSite } = this.#context;
    const shared = state.shared!;
    const isHandedOver = shared.successor !== 0 && shared.successor !== ownSite().id;
    const isBehind = this.#sources.fencing.highestEpoch > state.epoch!.number;
    if (isBehind || isSuperseded(shared) || isHandedOver) {
      return (
        "Another cluster was made the primary. Start that cluster, or run skeinctl federation " +
        "rejoin here with its client URLs. Only its loss calls for another fail-over"
      );
    }
    if (this.#sources.links.isPrimaryReplaced) {
      return (
        "The primary has begun another federation, as after a restore. To follow it, move this " +
        "cluster's data directories aside, and start it with --standby-of. To continue with this " +
        "cluster's data instead, stop that primary, and run skeinctl federation promote here"
      );
    }
    const { rival } = this.#sources.fencing;
    if (rival !== undefined) {
      return (
        `This cluster and ${rival} have different histories. Run skeinctl federation promote at ` +
        "the cluster whose data you want to keep"
      );
    }
    return (
      "If the primary is lost, run skeinctl federation promote at the synchronous standby, or " +
      "else at the cluster with the newest data"
    );
  }
}

function refusingReads(name: string, message: string): Refusal {
  return { name, message, refusesReads: true };
}

function refusingAll(name: string, message: string): Refusal {
  return { name, message, refusesReads: true, refusesSerializableReads: true };
}

function inParentheses(text: string): string {
  return text === "" ? "" : ` (${text})`;
}

function errorOf({ message }: Refusal): WireError {
  return { code: Code.unavailable, message: `skein: ${message}` };
}
