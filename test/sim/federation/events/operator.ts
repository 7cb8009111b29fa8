/** An operator that brings a federation back by the remedies in its messages. */
import * as pb from "../../../../src/proto/gen/skeinpb.ts";
import { Calls, witnessRequest } from "../calls.ts";
import { setStandbyOf, wipe } from "../directories.ts";
import { command, primaryOf, WITNESS_TTL_S } from "../faults.ts";
import { type Cluster, serves, stateOf, statusOf } from "../world.ts";
import type { EventField } from "./events.ts";

/** True if all clusters serve, in one epoch of the original federation. */
export function isSettled(faultTarget: EventField): boolean {
  const primary = primaryOf(faultTarget);
  const epoch = statusOf(primary.hosts[0]!)?.epoch;
  return faultTarget.clusters.every(
    (each) =>
      faultTarget.checker.hasLineage(each) &&
      serves(each, each === primary ? "PRIMARY" : "STANDBY", epoch),
  );
}

/** Orders clusters by how new their data is. */
function rankOf({ hosts }: Cluster): number {
  const { stored, shared, epoch } = stateOf(hosts[0]!)!;
  return epoch!.number * 1e6 + (stored!.fence === undefined ? 1e5 : 0) + shared!.sequence;
}

/** Removes the synchronous standby if the cluster that has replaced it asks for that. */
export function freeName(faultTarget: EventField): void {
  const { world, clusters, witness, checker } = faultTarget;
  const namesakes = world.clusters.filter((each) => each !== witness && !clusters.includes(each));
  if (namesakes.some(({ hosts }) => hosts[0]!.run !== null)) return;
  for (const { name, hosts } of clusters) {
    const remedy = new RegExp(`cannot take the place.*federation remove ${name}`, "u");
    if (!hosts.some((host) => remedy.test(statusOf(host)?.problem ?? ""))) continue;
    checker.offering(name);
    const removal = ["skeinpb.Federation/Remove", pb.encodeClusterNameToBytes({ name })] as const;
    command(faultTarget, primaryOf(faultTarget), removal, "standby replaced");
  }
}

/**
 * True if a namesake has fenced a wiped cluster, so that `rejoin` has sent that cluster to the
 * namesake's dead URL. The answer to `rejoin` then advises a start with `--standby-of`.
 */
export function awaitsNamesake({ clusters }: EventField): boolean {
  return clusters.some(({ hosts }) => {
    const stored = stateOf(hosts[0]!)?.stored;
    if (!stored || stored.shared !== undefined || stored.hints.length === 0) return false;
    return stored.hints.every((url) => url.includes("namesake"));
  });
}

/** Gives the commands that are due. It does not wait for seeds. */
export function recover(faultTarget: EventField): void {
  const { world, clusters, checker, tally, usesWitness, witness } = faultTarget;
  const calls = new Calls(world);
  const own = clusters.filter((each) => checker.hasLineage(each));
  const isPrimary = ({ hosts }: Cluster): boolean =>
    statusOf(hosts[0]!)?.role === pb.FederationRole.PRIMARY && !statusOf(hosts[0]!)!.fenced;
  const primary = own.find(isPrimary) ?? own.sort((a, b) => rankOf(b) - rankOf(a))[0]!;
  const host = primary.hosts[0]!;
  for (const cluster of clusters.filter((each) => !own.includes(each))) {
    if (statusOf(cluster.hosts[0]!)?.fenced && stateOf(cluster.hosts[0]!)!.shared === undefined) {
      checker.offering(cluster.name);
      cluster.hosts[0]!.member!.call("skeinpb.Federation/Rejoin", new Uint8Array(0), () => {});
      tally.count("rejoined");
      continue;
    }
    wipe(world, cluster);
    setStandbyOf(cluster, primary.urls);
    world.start(cluster.hosts);
  }
  if (!isPrimary(primary) || statusOf(host)!.problem.includes("two promotions")) {
    checker.promoting(primary);
    if (!calls.promote(host).ok && calls.promote(host, { force: true }).ok)
      tally.count("promoted by force");
  }
  if (statusOf(host)!.problem.includes("--no-witness --force")) {
    calls.federation(host, "Configure", witnessRequest([], 0, true));
    tally.count("witness set up again");
  }
  if (usesWitness && statusOf(host)!.witness === undefined) {
    calls.federation(host, "Configure", witnessRequest(witness.urls, WITNESS_TTL_S));
    checker.isWitnessWiped = false;
  }
}
