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
export interface Field {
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
type Fault = (field: Field) => (() => void) | null;

const NOTHING = (): void => {};

export function pick<T>({ prng }: Field, items: readonly T[]): T {
  return items[prng.below(items.length)]!;
}

/** The cluster that is primary in the highest epoch, as far as running members show. */
export function primaryOf({ clusters }: Pick<Field, "clusters">): Cluster {
  const rank = ({ hosts }: Cluster): number =>
    Math.max(...hosts.map((host) => (stateOf(host)?.isPrimary ? stateOf(host)!.epoch!.number : 0)));
  return clusters.reduce((best, each) => (rank(each) > rank(best) ? each : best));
}

export function anyCluster(field: Field): Cluster {
  return field.prng.chance(0.5) ? primaryOf(field) : pick(field, field.clusters);
}

export function anyStandby(field: Field): Cluster {
  return pick(
    field,
    field.clusters.filter((cluster) => cluster !== primaryOf(field)),
  );
}

/** One member, often a leader. */
function anyMember(field: Field): Host[] {
  const { hosts } = anyCluster(field);
  const leader = hosts.find(({ member }) => member?.replica.group.isLeader);
  return [leader !== undefined && field.prng.chance(0.6) ? leader : pick(field, hosts)];
}

function crash({ world, prng }: Field, hosts: readonly Host[]): () => void {
  world.kill(hosts, prng.chance(0.5) ? "kill" : "power");
  return () => world.start(hosts);
}

function stall({ world }: Field, hosts: readonly Host[]): () => void {
  world.stall(hosts);
  return () => world.resume(hosts);
}

export function block(
  { world }: Field,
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

function everyHost({ world }: Field): Host[] {
  return world.clusters.flatMap(({ hosts }) => hosts);
}

/** Makes a call at some member of `cluster`, and counts its success as `event`. */
export function command(
  field: Field,
  cluster: Cluster,
  call: readonly [string, Uint8Array],
  event: string,
) {
  const { member, isStalled } = pick(field, cluster.hosts);
  if (member === null || isStalled) return null;
  member.call(call[0], call[1], ({ ok }) => ok && field.tally.count(event));
  return NOTHING;
}

export function promotion(): readonly [string, Uint8Array] {
  return [
    "skeinpb.Federation/Promote",
    pb.encodePromoteRequestToBytes({ dryRun: false, force: false }),
  ];
}

export const FAULTS: Readonly<Record<string, Fault>> = {
  "member crash": (field) => crash(field, anyMember(field)),
  "member stall": (field) => stall(field, anyMember(field)),
  "member cut off": (field) => block(field, anyMember(field), everyHost(field)),
  "cluster crash": (field) => crash(field, anyCluster(field).hosts),
  "cluster stall": (field) => stall(field, anyCluster(field).hosts),
  "cluster cut off": (field) => block(field, anyCluster(field).hosts, everyHost(field)),
  "link cut": (field) =>
    block(field, primaryOf(field).hosts, anyStandby(field).hosts, field.prng.chance(0.3)),
  "witness cut": (field) =>
    block(field, anyCluster(field).hosts, field.witness.hosts, field.prng.chance(0.3)),
  "witness crash": (field) => crash(field, [pick(field, field.witness.hosts)]),
  "witness stall": (field) => stall(field, [pick(field, field.witness.hosts)]),
  "connection reset": (field) => {
    const [{ name }] = anyMember(field) as [Host];
    for (const other of everyHost(field))
      if (other.name !== name) field.world.network.reset(name, other.name);
    return NOTHING;
  },
  "slow disk": (field) => {
    const [{ diskMs }] = anyMember(field) as [Host];
    diskMs.max = field.prng.between(20, 400);
    return () => void (diskMs.max = 1);
  },
  "clock rate": (field) => {
    const host = pick(field, everyHost(field));
    host.rate = 0.92 + 0.16 * field.prng.float();
    host.member?.process.setRate(host.rate);
    return NOTHING;
  },
  compaction: (field) => {
    const cluster = anyCluster(field);
    const revision = (cluster.hosts[0]!.member?.replica.store.currentRevision ?? 0) - 20;
    const request = encodeCompactionRequestToBytes({ revision, physical: false });
    return revision > 0 ? command(field, cluster, ["Compact", request], "compacted") : null;
  },
  switchover: (field) => {
    const request = pb.encodeClusterNameToBytes({ name: anyStandby(field).name });
    return command(
      field,
      anyCluster(field),
      ["skeinpb.Federation/Switchover", request],
      "switched over",
    );
  },
  "mode change": (field) => {
    const standby = field.isSynchronous || field.prng.chance(0.5) ? anyStandby(field).name : "";
    const request = modeRequest(standby, field.prng.chance(0.5) ? 2000 : 0);
    return command(
      field,
      anyCluster(field),
      ["skeinpb.Federation/Configure", request],
      "mode changed",
    );
  },
  "witness change": (field) => {
    // Without a witness, a promotion needs an operator who stops the old primary.
    if (!field.usesWitness || !field.isSynchronous) return null;
    const configure = (urls: readonly string[]) => {
      const request = witnessRequest(urls, WITNESS_TTL_S);
      return command(
        field,
        primaryOf(field),
        ["skeinpb.Federation/Configure", request],
        "witness changed",
      );
    };
    return configure([]) && (() => void configure(field.witness.urls));
  },
  promotion: (field) => {
    if (field.isSynchronous) return null;
    if (field.usesWitness)
      return command(field, anyStandby(field), promotion(), "promoted by hand");
    const [old, next] = [primaryOf(field), anyStandby(field)];
    if (field.shunned.size > 0 || !serves(old, "PRIMARY")) return null;
    field.shunned.add(old);
    field.world.kill(old.hosts);
    command(field, next, promotion(), "promoted by hand");
    return () => field.world.start(old.hosts);
  },
};
