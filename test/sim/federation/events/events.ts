/**
 * The nemesis of operators' events: a participant comes back with less state under its old name.
 */
import { type Copy, copyOf, force, restoreFrom, rollBack, wipe } from "../directories.ts";
import {
  anyCluster,
  anyStandby,
  block,
  command,
  FAULTS,
  type Field,
  pick,
  primaryOf,
  promotion,
} from "../faults.ts";
import { type Cluster, stateOf } from "../world.ts";
import type { Checker } from "./checker.ts";

export interface EventField extends Field {
  readonly checker: Checker;
  /** Earlier copies of each cluster's volumes. */
  readonly copies: ReadonlyMap<Cluster, Copy[]>;
}

/** Begins an event. Returns the function that ends it, or null if it cannot happen now. */
type Event = (field: EventField) => (() => void) | null;

/** A cluster whose loss another one would notice, or null. */
function remembered(field: EventField): Cluster | null {
  const victim = anyCluster(field);
  const remembers = (other: Cluster): boolean =>
    other !== victim && field.checker.hasLineage(other);
  return field.clusters.some(remembers) ? victim : null;
}

/** Lets `change` stop the cluster and alter its volumes. It starts again at once, or at the end. */
function lose(field: EventField, cluster: Cluster | null, change: (cluster: Cluster) => void) {
  if (cluster === null) return null;
  const start = (): void => field.world.start(cluster.hosts);
  field.checker.losing(cluster);
  change(cluster);
  if (field.prng.chance(0.6)) start();
  return start;
}

function anyCopy(field: EventField, cluster: Cluster): Copy {
  return pick(field, field.copies.get(cluster)!);
}

function rolledBack(field: EventField, cluster: Cluster) {
  return lose(field, cluster, () => rollBack(field.world, cluster, anyCopy(field, cluster)));
}

export const EVENTS: Readonly<Record<string, Event>> = {
  wipe: (field) => lose(field, remembered(field), (cluster) => wipe(field.world, cluster)),
  "roll back": (field) => rolledBack(field, anyCluster(field)),
  restore: (field) =>
    lose(field, remembered(field), (cluster) =>
      restoreFrom(field.world, cluster, anyCopy(field, cluster)),
    ),
  "wrong directory": (field) => {
    const { world } = field;
    const cluster = remembered(field);
    if (cluster === null) return null;
    const [right, { federation }] = [copyOf(world, cluster), cluster.config];
    lose(field, cluster, () => wipe(world, cluster))!();
    return () => {
      cluster.config = { ...cluster.config, federation: federation! };
      lose(field, cluster, () => rollBack(world, cluster, right))!();
    };
  },
  // The survivor is cut off first, so it lacks what the lost majority has committed.
  force: (field) => {
    const cluster = anyCluster(field);
    if (cluster.hosts.length === 1) return null;
    const survivor = pick(field, cluster.hosts);
    const heal = block(field, [survivor], cluster.hosts);
    return () => {
      heal();
      if (cluster.hosts.length > 1) lose(field, cluster, () => force(field.world, survivor))!();
    };
  },
  "promote twice": (field) => {
    const all = field.clusters.flatMap(({ hosts }) => hosts);
    const heals = field.clusters.map(({ hosts }) => block(field, hosts, all));
    field.checker.allowLoss();
    for (const cluster of field.clusters) command(field, cluster, promotion(), "promoted by hand");
    return () => heals.forEach((heal) => heal());
  },
  // The link is cut at the moment when the successor takes over.
  "interrupted switchover": (field) => {
    const [old, next] = [primaryOf(field), anyStandby(field)];
    let heal: (() => void) | null = null;
    const poll = (): void => {
      if (heal !== null) return;
      if (next.hosts.some((host) => stateOf(host)?.isPrimary))
        heal = block(field, next.hosts, old.hosts);
      else field.world.clock.startTimer(2, poll);
    };
    FAULTS["switchover"]!(field);
    poll();
    return () => (heal ??= () => {})();
  },
  "witness wipe": (field) =>
    lose(field, field.witness, (witness) => {
      wipe(field.world, witness);
      field.checker.isWitnessWiped = true;
    }),
  "witness roll back": (field) => rolledBack(field, field.witness),
};
