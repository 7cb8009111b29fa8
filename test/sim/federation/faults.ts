/** Faults of members, of whole clusters and of the links between them, and an operator. */
import type { Prng } from "../../../src/base/prng.ts";
import { encodeCompactionRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import type { Tally } from "../seeds/tally.ts";
import { modeRequest, witnessRequest } from "./calls.ts";
import { type Cluster, type FederationWorld, type Host, serves, stateOf } from "./world.ts";

/** The shortest that is allowed, so that a run sees several fail-overs. */
export const WITNESS_TTL_S = 3;

/** What a fault acts on. */
export interface FaultTarget {
  readonly world: FederationWorld;
  readonly prng: Prng;
  readonly tally: Tally;
  readonly clusters: readonly Cluster[];
  readonly witness: Cluster;
  /** Without a witness, only the operator promotes. */
  readonly usesWitness: boolean;
  /** The run starts in synchronous mode, and the operator does nothing that may lose a write. */
  readonly isSynchronous: boolean;
  /** Old primaries that no witness fences. The operator keeps clients away from them. */
  readonly shunned: Set<Cluster>;
}

/** Begins a fault. Returns the function that ends it, or null if it cannot happen now. */
type Fault = (faultTarget: FaultTarget) => (() => void) | null;

const NOTHING = (): void => {};

export function pick<T>({ prng }: FaultTarget, items: readonly T[]): T {
  return items[prng.below(items.length)]!;
}

/** The cluster that is primary in the highest epoch, as far as running members show. */
export function primaryOf({ clusters }: Pick<FaultTarget, "clusters">): Cluster {
  const rank = ({ hosts }: Cluster): number =>
    Math.max(...hosts.map((host) => (stateOf(host)?.isPrimary ? stateOf(host)!.epoch!.number : 0)));
  return clusters.reduce((best, each) => (rank(each) > rank(best) ? each : best));
}

export function anyCluster(faultTarget: FaultTarget): Cluster {
  return faultTarget.prng.chance(0.5)
    ? primaryOf(faultTarget)
    : pick(faultTarget, faultTarget.clusters);
}

export function anyStandby(faultTarget: FaultTarget): Cluster {
  return pick(
    faultTarget,
    faultTarget.clusters.filter((cluster) => cluster !== primaryOf(faultTarget)),
  );
}

/** One member, often a leader. */
function anyMember(faultTarget: FaultTarget): Host[] {
  const { hosts } = anyCluster(faultTarget);
  const leader = hosts.find(({ member }) => member?.replica.group.isLeader);
  return [leader !== undefined && faultTarget.prng.chance(0.6) ? leader : pick(faultTarget, hosts)];
}

function crash({ world, prng }: FaultTarget, hosts: readonly Host[]): () => void {
  world.kill(hosts, prng.chance(0.5) ? "kill" : "power");
  return () => world.start(hosts);
}

function stall({ world }: FaultTarget, hosts: readonly Host[]): () => void {
  world.stall(hosts);
  return () => world.resume(hosts);
}

export function block(
  { world }: FaultTarget,
  from: readonly Host[],
  to: readonly Host[],
  isOneWay = false,
) {
  const pairs = from.flatMap((a) =>
    to.filter((b) => !from.includes(b)).map((b) => [a.name, b.name]),
  );
  const all = isOneWay ? pairs : [...pairs, ...pairs.map((pair) => pair.toReversed())];
  for (const [a, b] of all) world.network.block(a!, b!);
  return () => all.forEach(([a, b]) => world.network.unblock(a!, b!));
}

function everyHost({ world }: FaultTarget): Host[] {
  return world.clusters.flatMap(({ hosts }) => hosts);
}

/** Makes a call at some member of `cluster`, and counts its success as `event`. */
export function command(
  faultTarget: FaultTarget,
  cluster: Cluster,
  call: readonly [string, Uint8Array],
  event: string,
) {
  const { member, isStalled } = pick(faultTarget, cluster.hosts);
  if (member === null || isStalled) return null;
  member.call(call[0], call[1], ({ ok }) => ok && faultTarget.tally.count(event));
  return NOTHING;
}

export function promotion(): readonly [string, Uint8Array] {
  return [
    "skeinpb.Federation/Promote",
    pb.encodePromoteRequestToBytes({ dryRun: false, force: false }),
  ];
}

export const FAULTS: Readonly<Record<string, Fault>> = {
  "member crash": (faultTarget) => crash(faultTarget, anyMember(faultTarget)),
  "member stall": (faultTarget) => stall(faultTarget, anyMember(faultTarget)),
  "member cut off": (faultTarget) =>
    block(faultTarget, anyMember(faultTarget), everyHost(faultTarget)),
  "cluster crash": (faultTarget) => crash(faultTarget, anyCluster(faultTarget).hosts),
  "cluster stall": (faultTarget) => stall(faultTarget, anyCluster(faultTarget).hosts),
  "cluster cut off": (faultTarget) =>
    block(faultTarget, anyCluster(faultTarget).hosts, everyHost(faultTarget)),
  "link cut": (faultTarget) =>
    block(
      faultTarget,
      primaryOf(faultTarget).hosts,
      anyStandby(faultTarget).hosts,
      faultTarget.prng.chance(0.3),
    ),
  "witness cut": (faultTarget) =>
    block(
      faultTarget,
      anyCluster(faultTarget).hosts,
      faultTarget.witness.hosts,
      faultTarget.prng.chance(0.3),
    ),
  "witness crash": (faultTarget) =>
    crash(faultTarget, [pick(faultTarget, faultTarget.witness.hosts)]),
  "witness stall": (faultTarget) =>
    stall(faultTarget, [pick(faultTarget, faultTarget.witness.hosts)]),
  "connection reset": (faultTarget) => {
    const [{ name }] = anyMember(faultTarget) as [Host];
    for (const other of everyHost(faultTarget))
      if (other.name !== name) faultTarget.world.network.reset(name, other.name);
    return NOTHING;
  },
  "slow disk": (faultTarget) => {
    const [{ diskMs }] = anyMember(faultTarget) as [Host];
    diskMs.max = faultTarget.prng.between(20, 400);
    return () => void (diskMs.max = 1);
  },
  "clock rate": (faultTarget) => {
    const host = pick(faultTarget, everyHost(faultTarget));
    host.rate = 0.92 + 0.16 * faultTarget.prng.float();
    host.member?.process.setRate(host.rate);
    return NOTHING;
  },
  compaction: (faultTarget) => {
    const cluster = anyCluster(faultTarget);
    const revision = (cluster.hosts[0]!.member?.replica.store.currentRevision ?? 0) - 20;
    const request = encodeCompactionRequestToBytes({ revision, physical: false });
    return revision > 0 ? command(faultTarget, cluster, ["Compact", request], "compacted") : null;
  },
  switchover: (faultTarget) => {
    const request = pb.encodeClusterNameToBytes({ name: anyStandby(faultTarget).name });
    return command(
      faultTarget,
      anyCluster(faultTarget),
      ["skeinpb.Federation/Switchover", request],
      "switched over",
    );
  },
  "mode change": (faultTarget) => {
    const standby =
      faultTarget.isSynchronous || faultTarget.prng.chance(0.5) ? anyStandby(faultTarget).name : "";
    const request = modeRequest(standby, faultTarget.prng.chance(0.5) ? 2000 : 0);
    return command(
      faultTarget,
      anyCluster(faultTarget),
      ["skeinpb.Federation/Configure", request],
      "mode changed",
    );
  },
  "witness change": (faultTarget) => {
    // Without a witness, a promotion needs an operator who stops the old primary.
    if (!faultTarget.usesWitness || !faultTarget.isSynchronous) return null;
    const configure = (urls: readonly string[]) => {
      const request = witnessRequest(urls, WITNESS_TTL_S);
      return command(
        faultTarget,
        primaryOf(faultTarget),
        ["skeinpb.Federation/Configure", request],
        "witness changed",
      );
    };
    return configure([]) && (() => void configure(faultTarget.witness.urls));
  },
  promotion: (faultTarget) => {
    if (faultTarget.isSynchronous) return null;
    if (faultTarget.usesWitness)
      return command(faultTarget, anyStandby(faultTarget), promotion(), "promoted by hand");
    const old = primaryOf(faultTarget);
    const next = anyStandby(faultTarget);
    if (faultTarget.shunned.size > 0 || !serves(old, "PRIMARY")) return null;
    faultTarget.shunned.add(old);
    faultTarget.world.kill(old.hosts);
    command(faultTarget, next, promotion(), "promoted by hand");
    return () => faultTarget.world.start(old.hosts);
  },
};
