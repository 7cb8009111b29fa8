/** The control entries that a cluster proposes by itself. */
import { RETRY_MS } from "../platform/sched/retry.ts";
import { FEDERATION } from "../proto/features.ts";
import {
  createInit,
  createSite,
  type Fence,
  type Progress,
  type Shared,
  type Step,
} from "../proto/gen/federationpb.ts";
import { encodeSettingsChangeToBytes, SynchronousState } from "../proto/gen/skeinpb.ts";
import { RequestField } from "../proto/log-request.ts";
import { pollMembers } from "../service/settings/member-reports.ts";
import { ttlMinSeconds } from "../state/lease/limits.ts";
import { type Context, hasAppliedTerm, newId, Problem } from "./context.ts";
import type { Fencing } from "./fencing.ts";
import { isRegistered, wantedStandby } from "./shared.ts";
import type { Change } from "./state.ts";
import { hasData } from "./store-effects.ts";
import type { WitnessLease } from "./witness/witness-lease.ts";

/** A standby reports every second. After this time without a report it is not connected. */
export const SILENT_MS = 5000;
/** A standby within this lag has caught up: it may become synchronous, or the primary. */
const CAUGHT_UP_MS = 2000;

/** A standby's last report, as this member has applied it. */
export interface Report {
  readonly epoch: number;
  readonly atMs: number;
  readonly lagMs: number;
  readonly lagRevisions: number;
  readonly revision: number;
}

/**
 * Invariant: writes stop waiting for a standby only after the witness no longer counts on it.
 * Invariant: in synchronous mode they then wait for the next standby, unless the operator's time
 * limit has run out.
 */
export class PrimaryDuties {
  /** The last report of each standby, by its site id. */
  readonly reports = new Map<number, Report>();
  readonly #context: Context;
  readonly #fencing: Fencing;
  readonly #lease: WitnessLease;
  #isBusy = false;
  /**
   * When this member began to lead. A standby's silence counts only from then, because its reports
   * need a leader.
   */
  #ledSinceMs = 0;
  /**
   * The standby that writes waited for at the last tick. Its successor gets the full time limit.
   */
  #awaited = 0;

  constructor(context: Context, fencing: Fencing, lease: WitnessLease) {
    this.#context = context;
    this.#fencing = fencing;
    this.#lease = lease;
  }

  progressed({ site, revision, lagMs }: Progress): void {
    const { state, host, now } = this.#context;
    // A report that is replayed from the WAL says nothing about the standby's present state.
    if (!hasAppliedTerm(host)) return;
    const lagRevisions = Math.max(0, host.store.currentRevision - revision);
    this.reports.set(site, {
      epoch: state.epoch!.number,
      atMs: now(),
      lagMs,
      lagRevisions,
      revision,
    });
  }

  /** True if the standby has just reported a small lag in this epoch. */
  isCaughtUp(site: number): boolean {
    const { state, now } = this.#context;
    const report = this.reports.get(site);
    if (report === undefined || report.epoch !== state.epoch?.number) return false;
    return now() - report.atMs <= CAUGHT_UP_MS && report.lagMs <= CAUGHT_UP_MS;
  }

  /** True if the standby has reported in the last `SILENT_MS`. */
  isConnected(site: number): boolean {
    const report = this.reports.get(site);
    return report !== undefined && this.#context.now() - report.atMs <= SILENT_MS;
  }

  /** Call on each tick. */
  tick(): void {
    const { state, host, now, propose } = this.#context;
    const isLeading = state.isPrimary && host.group.isLeader;
    const awaited = state.shared?.waitsFor ?? 0;
    if (!isLeading || (awaited !== 0 && awaited !== this.#awaited)) this.#ledSinceMs = now();
    this.#awaited = awaited;
    if (!state.isPrimary || this.#isBusy) return;
    // Any member may be the first to hear of a newer epoch.
    const { highestEpoch, fence } = this.#fencing;
    const isSuperseded = highestEpoch > state.epoch!.number;
    const duty = isLeading && fence === undefined ? this.#next(state.shared!) : null;
    const change = isSuperseded ? ({ case: "end", value: { successor: 0 } } as const) : duty;
    if (change === null) return;
    this.#isBusy = true;
    propose(change, () => void (this.#isBusy = false));
  }

  #next(shared: Shared): Change | null {
    const site = this.#context.ownSite();
    if (!isRegistered(shared, site)) return { case: "join", value: site };
    const step = this.#nextStep(shared);
    if (step === null) return null;
    const plain = { state: SynchronousState.OFF, waitsFor: 0, removesWitness: false };
    return { case: "step", value: { generation: shared.generation, ...plain, ...step } };
  }

  #nextStep(shared: Shared): Partial<Step> | null {
    const { state, waitsFor, witnessRetiring } = shared;
    const { isRecorded } = this.#lease;
    const wanted = wantedStandby(shared);
    if (witnessRetiring && isRecorded) return { removesWitness: true };
    if (state === SynchronousState.LEAVING) {
      if (!isRecorded) return null;
      const isOff = wanted === 0 || (wanted === waitsFor && this.#isSilent(wanted, shared));
      if (isOff) return { state: SynchronousState.OFF };
      return { state: SynchronousState.JOINING, waitsFor: wanted };
    }
    if (state === SynchronousState.OFF) {
      const isReady = wanted !== 0 && this.isCaughtUp(wanted) && !this.#isSilent(wanted, shared);
      return isReady ? { state: SynchronousState.JOINING, waitsFor: wanted } : null;
    }
    const isDropped = waitsFor !== wanted || this.#isSilent(waitsFor, shared);
    return isDropped ? { state: SynchronousState.LEAVING, waitsFor } : null;
  }

  #isSilent(site: number, { mode }: Shared): boolean {
    const dropAfterMs = mode?.dropAfterMs ?? 0;
    const heardMs = Math.max(this.reports.get(site)?.atMs ?? 0, this.#ledSinceMs);
    return dropAfterMs > 0 && this.#context.now() - heardMs > dropAfterMs;
  }
}

/** The entry that makes this cluster, as the site `id`, the primary of a new federation. */
export function founding({ platform, config, ownSite }: Context, id: number): Change {
  const value = {
    site: { ...ownSite(), id },
    lineage: newId(platform),
    epochId: newId(platform),
    ttlMinSeconds: ttlMinSeconds(config.electionTimeoutMs, config.heartbeatIntervalMs),
    fence: undefined,
  };
  return { case: "init", value };
}

/**
 * Turns a cluster with `--standby-of` or a fence into a standby. It enables the feature, and gives
 * the cluster a site id.
 */
export class Enrolment {
  readonly problem: Problem;
  readonly #context: Context;
  #dueMs = 0;

  constructor(context: Context) {
    this.#context = context;
    this.problem = new Problem(context, "cannot become a standby yet");
  }

  /** Call on each tick until the first seed. `wantsPrimary`: `--standby-of` is in effect. */
  tick(fence: Fence | undefined, wantsPrimary: boolean): void {
    const { platform, host, state, now, timeoutMs, propose, ownSite } = this.#context;
    // For an empty cluster, the flag says the same as the command `rejoin`.
    const rejoins = fence !== undefined && wantsPrimary && !hasData(host);
    if (state.stored !== null && !rejoins) return;
    const { membership, group, service, memberId } = host;
    if (now() < this.#dueMs || group.leader === 0n) return;
    this.#dueMs = now() + 2 * timeoutMs;
    const end = (): void => void (this.#dueMs = 0);
    if (state.stored !== null) return void propose({ case: "hints", value: createSite() }, end);
    if (membership.features.includes(FEDERATION)) {
      const site = { ...ownSite(), id: newId(platform) };
      return void propose({ case: "init", value: { ...createInit(), site, fence } }, end);
    }
    pollMembers(platform, memberId, membership, (members) => {
      const lacking = members.find(({ capabilities }) => !capabilities.includes(FEDERATION));
      const fault = lacking?.reachable === true ? "runs etcd or an older Skein" : "does not answer";
      const fail = (problem: string): void => {
        this.problem.set(problem);
        this.#dueMs = now() + RETRY_MS.background;
      };
      if (lacking !== undefined) return fail(`member ${lacking.id.toString(16)} ${fault}`);
      const value = { name: FEDERATION, members };
      const entry = encodeSettingsChangeToBytes({ change: { case: "enable", value } });
      // A restored cluster has users.
      service.proposer.proposeAsRoot(RequestField.settingsChange, entry, (error) => {
        if (error !== null) return fail(`cannot enable the feature ${FEDERATION}: ${error}`);
        this.problem.set("");
        end();
      });
    });
  }
}
