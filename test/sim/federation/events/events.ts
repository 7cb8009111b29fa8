/**
 * The nemesis of operators' events: a participant comes back with less state under its old name.
 */
import {
  addNamesake,
  type Copy,
  copyOf,
  force,
  restoreFrom,
  rollBack,
  setStandbyOf,
  wipe,
} from "../directories.ts";
import {
  anyCluster,
  anyStandby,
  block,
  command,
  FAULTS,
  type FaultTarget,
  pick,
  primaryOf,
  promotion,
} from "../faults.ts";
import { getRequest } from "../calls.ts";
import { type Cluster, stateOf, statusOf } from "../world.ts";
import { type Checker, wrong } from "./checker.ts";

export interface EventField extends FaultTarget {
  readonly checker: Checker;
  /** Earlier copies of each cluster's volumes. */
  readonly copies: ReadonlyMap<Cluster, Copy[]>;
  /** The volumes of the first primary from before it had a standby. */
  readonly beginning: Map<Cluster, Copy>;
}

/** Time for an election, and for the hello that fences a cluster. */
const FENCING_MS = 3500;

/** Begins an event. Returns the function that ends it, or null if it cannot happen now. */
type Event = (faultTarget: EventField) => (() => void) | null;

/** A cluster whose loss another one would notice, or null. */
function remembered(faultTarget: EventField): Cluster | null {
  const victim = anyCluster(faultTarget);
  const remembers = (other: Cluster): boolean =>
    other !== victim && faultTarget.checker.hasLineage(other);
  return faultTarget.clusters.some(remembers) ? victim : null;
}

/** Lets `change` stop the cluster and alter its volumes. It starts again at once, or at the end. */
function lose(
  faultTarget: EventField,
  cluster: Cluster | null,
  change: (cluster: Cluster) => void,
) {
  if (cluster === null) return null;
  const start = (): void => faultTarget.world.start(cluster.hosts);
  faultTarget.checker.losing(cluster);
  change(cluster);
  if (faultTarget.prng.chance(0.6)) start();
  return start;
}

function anyCopy(faultTarget: EventField, cluster: Cluster): Copy {
  return pick(faultTarget, faultTarget.copies.get(cluster)!);
}

function rolledBack(faultTarget: EventField, cluster: Cluster) {
  return lose(faultTarget, cluster, () =>
    rollBack(faultTarget.world, cluster, anyCopy(faultTarget, cluster)),
  );
}

/** A wiped cluster, of which one member may stay down, restarts where no hello reaches it. */
function restartWhileFenced(faultTarget: EventField): (() => void) | null {
  const { world, clusters, checker } = faultTarget;
  const cluster = remembered(faultTarget);
  if (cluster === null) return null;
  checker.losing(cluster);
  wipe(world, cluster);
  const hosts = cluster.hosts.slice(0, 2);
  world.start(hosts);
  let heal = (): void => {};
  const timer = world.clock.startTimer(FENCING_MS, () => {
    if (!hosts.every((host) => statusOf(host)?.fenced)) return;
    const others = clusters.flatMap((each) => (each === cluster ? [] : each.hosts));
    heal = block(faultTarget, cluster.hosts, others);
    world.kill(hosts);
    world.start(hosts);
    const host = hosts[0]!;
    const { disk } = host;
    world.clock.startTimer(FENCING_MS, () => {
      if (host.disk !== disk || stateOf(host)?.shared !== undefined) return;
      host.member?.call("Range", getRequest("any", true), ({ ok }) => {
        if (ok) wrong(`${host.name} has forgotten its fence at a restart`);
      });
    });
  });
  return () => {
    world.clock.cancelTimer(timer);
    heal();
    world.start(cluster.hosts);
  };
}

export const EVENTS: Readonly<Record<string, Event>> = {
  wipe: (faultTarget) =>
    lose(faultTarget, remembered(faultTarget), (cluster) => wipe(faultTarget.world, cluster)),
  "roll back": (faultTarget) => rolledBack(faultTarget, anyCluster(faultTarget)),
  "roll back to the beginning": (faultTarget) => {
    const cluster = remembered(faultTarget);
    const copy = cluster && faultTarget.beginning.get(cluster);
    if (!copy) return null;
    // A member refuses to start with both the flag and data.
    setStandbyOf(cluster, []);
    return lose(faultTarget, cluster, () => rollBack(faultTarget.world, cluster, copy));
  },
  // The primary and a standby go on with old copies. Then the history that they lack returns.
  "roll back two": (faultTarget) => {
    const { world, clusters, copies, checker } = faultTarget;
    const two = [primaryOf(faultTarget), anyStandby(faultTarget)];
    const kept = clusters.find((each) => !two.includes(each)) ?? two[0]!;
    const right = copyOf(world, kept);
    const { federation } = kept.config;
    checker.allowLoss();
    world.kill(kept.hosts);
    const starts = two.map((cluster) =>
      lose(faultTarget, cluster, () => rollBack(world, cluster, copies.get(cluster)!.at(-1)!)),
    );
    for (const start of starts) start!();
    return () => {
      kept.config = { ...kept.config, federation: federation! };
      lose(faultTarget, kept, () => rollBack(world, kept, right))!();
    };
  },
  "restart while fenced": restartWhileFenced,
  restore: (faultTarget) =>
    lose(faultTarget, remembered(faultTarget), (cluster) =>
      restoreFrom(faultTarget.world, cluster, anyCopy(faultTarget, cluster)),
    ),
  "wrong directory": (faultTarget) => {
    const { world } = faultTarget;
    const cluster = remembered(faultTarget);
    if (cluster === null) return null;
    const right = copyOf(world, cluster);
    const { federation } = cluster.config;
    lose(faultTarget, cluster, () => wipe(world, cluster))!();
    return () => {
      cluster.config = { ...cluster.config, federation: federation! };
      lose(faultTarget, cluster, () => rollBack(world, cluster, right))!();
    };
  },
  // The survivor is cut off first, so it lacks what the lost majority has committed.
  force: (faultTarget) => {
    const cluster = anyCluster(faultTarget);
    if (cluster.hosts.length === 1) return null;
    const survivor = pick(faultTarget, cluster.hosts);
    const heal = block(faultTarget, [survivor], cluster.hosts);
    return () => {
      heal();
      if (cluster.hosts.length > 1)
        lose(faultTarget, cluster, () => force(faultTarget.world, survivor))!();
    };
  },
  "promote twice": (faultTarget) => {
    const all = faultTarget.clusters.flatMap(({ hosts }) => hosts);
    const heals = faultTarget.clusters.map(({ hosts }) => block(faultTarget, hosts, all));
    faultTarget.checker.allowLoss();
    for (const cluster of faultTarget.clusters) {
      faultTarget.checker.promoting(cluster);
      command(faultTarget, cluster, promotion(), "promoted by hand");
    }
    return () => heals.forEach((heal) => heal());
  },
  // The link is cut at the moment when the successor takes over.
  "interrupted switchover": (faultTarget) => {
    const old = primaryOf(faultTarget);
    const next = anyStandby(faultTarget);
    let heal: (() => void) | null = null;
    const poll = (): void => {
      if (heal !== null) return;
      if (next.hosts.some((host) => stateOf(host)?.isPrimary))
        heal = block(faultTarget, next.hosts, old.hosts);
      else faultTarget.world.clock.startTimer(2, poll);
    };
    FAULTS["switchover"]!(faultTarget);
    poll();
    return () => (heal ??= () => {})();
  },
  // A second cluster starts with the flags of the synchronous standby, which is cut off.
  namesake: (faultTarget) => {
    const { world, clusters } = faultTarget;
    const primary = primaryOf(faultTarget);
    const wanted = stateOf(primary.hosts[0]!)?.shared?.mode?.standby;
    const original = clusters.find(({ name }) => name === wanted);
    if (original === undefined) return null;
    const { hosts } = addNamesake(world, original, primary);
    const heal = block(
      faultTarget,
      original.hosts,
      world.clusters.flatMap((each) => each.hosts),
    );
    world.start(hosts);
    return () => {
      world.kill(hosts);
      heal();
    };
  },
  "witness wipe": (faultTarget) =>
    lose(faultTarget, faultTarget.witness, (witness) => {
      wipe(faultTarget.world, witness);
      faultTarget.checker.isWitnessWiped = true;
    }),
  "witness roll back": (faultTarget) => rolledBack(faultTarget, faultTarget.witness),
};
