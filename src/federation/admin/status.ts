/** What operators see: Federation.Status and the metrics. */
import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { Shared, Site } from "../../proto/gen/federationpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import { AlarmType } from "../../state/membership/alarms.ts";
import type { Context } from "../context.ts";
import { doubtOf } from "./difference.ts";
import { type PrimaryDuties, SILENT_MS } from "../duties.ts";
import type { Links } from "../links.ts";
import type { Obstacles } from "./obstacles.ts";
import type { Refusals } from "../refusals.ts";
import { wantedStandby } from "../shared.ts";
import { REVISION_BUMP } from "../state.ts";
import type { WitnessLease } from "../witness/witness-lease.ts";

const { FederationRole: Role, SynchronousState } = pb;

/** In a federation, a member applies only what its own disk has. So these stop its writes. */
const HUNG = ["DISK_HUNG", "COMMIT_STALLED"];

/** The parts that know something about the status. */
export interface StatusSources {
  readonly links: Links;
  readonly duties: PrimaryDuties;
  readonly lease: WitnessLease;
  readonly refusals: Refusals;
  readonly obstacles: Obstacles;
  readonly problem: () => string;
  /** When this replica began to run. */
  readonly startedMs: number;
}

/** The status without its header and its reports. It reads only memory. */
export function statusOf(context: Context, sources: StatusSources): pb.FederationStatus {
  const { state, host, mayServe, ownSite } = context;
  const { stored, shared, epoch, isPrimary } = state;
  if (!isPrimary && !context.isStandby()) return pb.createFederationStatus();
  const isReachable = isPrimary ? mayServe() : sources.links.current !== undefined;
  const refusal = sources.refusals.reported;
  const problem = sources.problem();
  // The message of an unseeded standby only refers to this status.
  const reason = refusal === null || refusal.name === "UNSEEDED" ? "" : refusal.message;
  // The member's other parts have reasons too, and the alarm CORRUPT refuses all writes.
  const others = host.dispatcher
    .refusals()
    .filter(
      ({ name, refusesReads }) => (refusesReads || HUNG.includes(name)) && name !== refusal?.name,
    )
    .map(({ message }) => message);
  if (host.alarms.active(AlarmType.corrupt)) others.push("the alarm CORRUPT is raised");
  const problems = [
    ...others,
    reason,
    reason.includes(problem) ? "" : problem,
    sources.obstacles.problem.text,
    host.alarms.active(AlarmType.noSpace) ? "the alarm NOSPACE refuses writes that add data" : "",
  ];
  const isConfirmed = isReachable && host.group.leader !== 0n;
  return {
    ...pb.createFederationStatus(),
    role: isPrimary ? Role.PRIMARY : Role.STANDBY,
    name: ownSite().name,
    lineage: shared?.lineage ?? 0,
    epoch: epoch?.number ?? 0,
    serving: isConfirmed && refusal === null && others.length === 0,
    fenced: refusal?.name === "FENCED",
    seeding: !isPrimary && (refusal?.name === "UNSEEDED" || stored?.seed !== undefined),
    problem: problems.filter(Boolean).join("; "),
    clusters:
      shared?.sites.map((site) => clusterOf(context, sources, site)) ?? foundPrimary(sources),
    clusterIds: shared === undefined ? [] : clusterIdsOf(shared),
    synchronous: shared?.mode?.standby ?? "",
    synchronousState: synchronousStateOf(context, sources, isConfirmed),
    dropAfterMs: shared?.mode?.dropAfterMs ?? 0,
    witness: shared?.witness,
  };
}

function clusterIdsOf({ sites, epochs }: Shared): string[] {
  const ids = [...sites, ...epochs.map(({ start }) => start!)].map(({ clusterId }) => clusterId);
  return [...new Set(ids)].map((id) => id.toString(16));
}

/** ACTIVE promises that a fail-over loses nothing, so it needs more than this cluster's record. */
function synchronousStateOf(
  context: Context,
  { links, lease }: StatusSources,
  isConfirmed: boolean,
): pb.FederationStatus["synchronousState"] {
  const { stored, shared, isPrimary } = context.state;
  if (shared?.state !== SynchronousState.ACTIVE) return shared?.state ?? SynchronousState.OFF;
  if (!isConfirmed || links.isDisplaced) return SynchronousState.UNCONFIRMED;
  const { waitsFor } = shared;
  const isInDoubt =
    waitsFor === stored!.id ? doubtOf(context) !== "" : links.viewOf(waitsFor)?.isInDoubt;
  if (isInDoubt) return SynchronousState.UNCONFIRMED;
  const isReplaced =
    waitsFor !== wantedStandby(shared) || (links.viewOf(waitsFor)?.site ?? waitsFor) !== waitsFor;
  // The primary needs the witness's confirmation. A standby's copy of the record may be out of
  // date.
  const isCurrent = isPrimary
    ? lease.isRecorded
    : links.primary!.view!.generation <= shared.generation;
  return isCurrent && !isReplaced ? SynchronousState.ACTIVE : SynchronousState.JOINING;
}

/** An unseeded standby knows only the cluster that it is about to copy. */
function foundPrimary({ links }: StatusSources): pb.FederationCluster[] {
  const { claim, primaryUrls: clientUrls = [] } = links.primary?.view ?? {};
  if (claim === undefined) return [];
  return [
    {
      ...pb.createFederationCluster(),
      name: claim.name,
      role: Role.PRIMARY,
      clientUrls,
      connected: true,
    },
  ];
}

function clusterOf(
  { state, host, now }: Context,
  { links, duties, startedMs }: StatusSources,
  { id, name, urls: clientUrls }: Site,
): pb.FederationCluster {
  const isOwn = id === state.stored!.id;
  const known = { ...pb.createFederationCluster(), name, clientUrls };
  // This cluster may not have followed a promotion yet.
  const found = links.primary?.view!.site;
  if (id === (found ?? (state.shared!.ended ? 0 : state.epoch!.primary))) {
    return { ...known, role: Role.PRIMARY, connected: isOwn || found !== undefined };
  }
  const standby = { ...known, role: Role.STANDBY };
  if (isOwn)
    return { ...standby, connected: true, lagMs: links.lag.ms, lagRevisions: links.lag.revisions };
  const report = duties.reports.get(id);
  const silentMs = Math.round(now() - (report?.atMs ?? startedMs));
  if (report === undefined) {
    const lagRevisions = host.store.currentRevision - state.epoch!.revision;
    // As far as this member knows, the standby has no request of this epoch.
    return { ...standby, lagMs: silentMs, lagRevisions: lagRevisions % REVISION_BUMP };
  }
  const connected = silentMs <= SILENT_MS;
  const lagRevisions = connected
    ? report.lagRevisions
    : host.store.currentRevision - report.revision;
  return { ...standby, connected, lagRevisions, lagMs: report.lagMs + (connected ? 0 : silentMs) };
}

/** Registers the metrics, which only a member of a federation has. */
export function registerMetrics(
  metrics: MetricsRegistry,
  { state }: Context,
  status: () => pb.FederationStatus,
  reports: () => number,
  isPromised: () => boolean,
): void {
  const gauge = (name: string, help: string, read: () => number | boolean): void =>
    metrics.sampled({ name: `skein_federation_${name}`, help, type: "gauge" }, () =>
      Number(read()),
    );
  gauge("is_primary", "1 if this cluster is the primary.", () => state.isPrimary);
  gauge("epoch", "Rises with each promotion; 0 before the first seed.", () => status().epoch);
  gauge(
    "serving",
    "1 if this member can serve writes and linearizable reads.",
    () => status().serving,
  );
  gauge("seeding", "1 while this standby copies the primary's database.", () => status().seeding);
  gauge("has_problem", "1 while the status names a problem.", () => status().problem !== "");
  gauge(
    "failover_suspended",
    "1 while promises of the standbys replace the primary's lease, so no fail-over is possible.",
    isPromised,
  );
  gauge("synchronous_wanted", "1 in synchronous mode.", () => status().synchronous !== "");
  gauge(
    "synchronous_active",
    "1 while a fail-over to the synchronous standby would lose nothing.",
    () => status().synchronousState === SynchronousState.ACTIVE,
  );
  gauge(
    "waiting_requests",
    "Requests that wait for the synchronous standby.",
    () => state.queue.size,
  );
  gauge("divergence_reports", "Reports of lost changes on this member's disk.", reports);
  const lag = (name: string, help: string, read: (of: pb.FederationCluster) => number): void => {
    const options = { name: `skein_federation_${name}`, help, labels: ["standby"] };
    metrics.collected({ ...options, type: "gauge" }, (emit) => {
      for (const each of status().clusters) {
        if (each.role === Role.STANDBY) emit(read(each), [each.name]);
      }
    });
  };
  lag(
    "lag_seconds",
    "How far a standby is behind; it grows while it is silent.",
    (of) => of.lagMs / 1000,
  );
  lag("lag_revisions", "The revisions that a standby lacks.", (of) => of.lagRevisions);
}
