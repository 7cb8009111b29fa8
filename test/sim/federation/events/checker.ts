/**
 * Judges a federation whose participants lose state. Revisions may be used twice here, so each
 * write has a key of its own, and the checks look for these keys.
 */
import { type PromoteResponse, SynchronousState } from "../../../../src/proto/gen/skeinpb.ts";
import type { Site } from "../../../../src/proto/gen/federationpb.ts";
import type { Replica } from "../../../../src/replica/replica.ts";
import { formerLineages } from "../../../../src/federation/records.ts";
import { findSite, nameOf } from "../../../../src/federation/shared.ts";
import type { FederatedState } from "../../../../src/federation/state.ts";
import { Violation } from "../../seeds/violation.ts";
import { keysOf } from "../history-checker.ts";
import { readFile } from "../directories.ts";
import { type FaultTarget, primaryOf } from "../faults.ts";
import { type Cluster, type Host, serves, stateOf, statusOf } from "../world.ts";

/** The key of a write, as it appears in a log entry. */
const KEY = /<w\d+>/u;
/** A cluster without the federation's state waits for a hello for at least this long. */
const LISTEN_MS = 1400;
/** After the last fault, all clusters have exchanged their claims within this time. */
const CONTACT_MS = 3000;

export function wrong(message: string): never {
  throw new Violation("answer", message);
}

function keyIn(entry: Uint8Array): string[] {
  return KEY.exec(Buffer.from(entry).toString("latin1")) ?? [];
}

/** The keys that a running member has applied. */
export function appliedKeys({ member }: Host): string[] {
  return [...keysOf(member!.replica.store).keys()];
}

function queuedKeys(host: Host): string[] {
  return (stateOf(host)?.queue.all() ?? []).flatMap(({ data }) => keyIn(data));
}

function synchronousSiteOf({ shared, isPrimary }: FederatedState): Site | undefined {
  return isPrimary ? shared!.sites.find(({ name }) => name === shared!.mode?.standby) : undefined;
}

export class Checker {
  /** True until the operator has set the witness up again. */
  isWitnessWiped = false;
  /** Since when all clusters run and can reach each other. */
  quietMs = Number.POSITIVE_INFINITY;
  readonly #faultTarget: FaultTarget;
  /** When each host last opened its replica. */
  readonly #openedMs = new Map<Host, number>();
  #lineage = 0;
  /** By cluster name: the keys that it has had at some time. */
  readonly #received = new Map<string, Set<string>>();
  /** The epochs in which every write must wait for the synchronous standby: id and primary. */
  readonly #guarded = new Map<number, string>();
  /** By epoch id: the site that it was handed over to. */
  readonly #successors = new Map<number, number>();
  /** The ids of the epochs that ended with queued writes, which a third cluster took over. */
  readonly #endedWithQueue = new Set<number>();
  /** The writes that were acknowledged in synchronous mode, with the name of their standby. */
  readonly #promised = new Map<string, string>();
  /** Those of them that no event since has excused from surviving. */
  readonly #owed = new Set<string>();
  #mayLose = false;
  /** The names that an operator's command has offered to another cluster. */
  readonly #offered = new Set<string>();
  /** The operator's promotions: the cluster's name and the id of its epoch at that time. */
  readonly #promoted = new Set<string>();
  /** What a process had when it replaced its database by a seed. */
  readonly #replaced = new Map<Host["member"], readonly string[]>();

  constructor(faultTarget: FaultTarget) {
    this.#faultTarget = faultTarget;
    for (const { name } of faultTarget.clusters) this.#received.set(name, new Set());
  }

  /** Call when all clusters follow one primary. */
  settled(): void {
    const host = primaryOf(this.#faultTarget).hosts[0]!;
    const present = new Set(appliedKeys(host));
    for (const key of this.#owed)
      if (!present.has(key)) wrong(`the synchronous write ${key} is lost`);
    this.#faultTarget.tally.count("synchronous write kept", this.#owed.size);
    this.#lineage ||= stateOf(host)!.shared!.lineage;
    this.#mayLose = false;
    this.#offered.clear();
    this.#promoted.clear();
  }

  /** Call before the operator promotes this cluster. */
  promoting({ name, hosts }: Cluster): void {
    for (const host of hosts) this.#promoted.add(`${name} ${stateOf(host)?.epoch?.id}`);
  }

  /** Call before a command that lets another cluster take this name. */
  offering(name: string): void {
    this.#offered.add(name);
  }

  /** Call with the answer to the dry run of a promotion. */
  foretold({ name, cluster }: Host, { lossless, warnings }: PromoteResponse): void {
    if (!lossless && !warnings.some((text) => /(none|nothing) is lost/u.test(text))) return;
    const missing = [...this.#owed].find((key) => !this.#received.get(cluster.name)!.has(key));
    if (missing !== undefined) wrong(`${name} promises to lose no write, and lacks ${missing}`);
  }

  /** True if a running member of the cluster has data of the original federation. */
  hasLineage({ hosts }: Cluster): boolean {
    return hosts.some((host) => stateOf(host)?.shared?.lineage === this.#lineage);
  }

  /** False only if the operator has freed this cluster's name, and no cluster lists it any more. */
  isExpected({ name }: Cluster): boolean {
    const records = this.#faultTarget.clusters.flatMap(({ hosts }) =>
      hosts.flatMap((host) => stateOf(host)?.shared ?? []),
    );
    const isListed = records.some((shared) => findSite(shared, name) !== undefined);
    return isListed || !this.#offered.has(name);
  }

  /**
   * True if this member's cluster was restored, and its new federation has the name of each cluster
   * that remembers the original one, and of that cluster's primary. Such clusters fence nothing
   * while they are standbys (docs/design/standbys.md).
   */
  hasReplacedAll(host: Host): boolean {
    const { shared } = stateOf(host) ?? {};
    const isRestored = formerLineages(host.member!.replica.storage.backend).includes(this.#lineage);
    if (shared === undefined || !isRestored) return false;
    return this.#faultTarget.clusters
      .flatMap(({ hosts }) => hosts.flatMap((each) => stateOf(each) ?? []))
      .filter((old) => old.shared?.lineage === this.#lineage)
      .every((old) => {
        const names = [old.stored!.name, nameOf(old.shared!, old.epoch!.primary)];
        return !old.isPrimary && names.every((name) => findSite(shared, name) !== undefined);
      });
  }

  /** Until the clusters have settled, only the copies that survive must be kept. */
  allowLoss(): void {
    this.#mayLose = true;
    this.#owed.clear();
  }

  /**
   * Call before a cluster loses state. The loss of a healthy federation's primary loses no write.
   */
  losing(cluster: Cluster): void {
    const { clusters, witness } = this.#faultTarget;
    const { epoch, synchronousState } = statusOf(cluster.hosts[0]!) ?? {};
    const isHealthy = clusters.every(
      (each) =>
        this.hasLineage(each) && serves(each, each === cluster ? "PRIMARY" : "STANDBY", epoch),
    );
    if (!isHealthy || synchronousState !== SynchronousState.ACTIVE) this.allowLoss();
    if (cluster === witness) this.isWitnessWiped = false;
    // A primary's copy may be from the time after a fail-over, when writes did not wait yet.
    for (const [id, name] of this.#guarded) if (name === cluster.name) this.#guarded.delete(id);
    this.#successors.clear();
  }

  /** Call for each replica before it runs. */
  observe(host: Host, replica: Replica): void {
    const received = this.#received.get(host.cluster.name)!;
    this.#openedMs.set(host, this.#faultTarget.world.clock.monotonicMs());
    const present = [...appliedKeys(host), ...queuedKeys(host)];
    for (const key of present) received.add(key);
    this.#checkSeed(host, new Set(present));
    const replaceDatabase = replica.replaceDatabase.bind(replica);
    replica.replaceDatabase = () => {
      const acknowledged = queuedKeys(host).filter(
        (key) => this.#promised.get(key) === host.cluster.name,
      );
      this.#replaced.set(host.member, [...appliedKeys(host), ...acknowledged]);
      replaceDatabase();
    };
    if (stateOf(host) !== undefined) return this.#observeState(host, received);
    const replaceKeySpace = replica.replaceKeySpace.bind(replica);
    replica.replaceKeySpace = (next) => {
      replaceKeySpace(next);
      this.#observeState(host, received);
    };
  }

  /** Call when a member acknowledges a write. */
  acknowledged(host: Host, key: string): void {
    const { shared, epoch } = stateOf(host) ?? {};
    const ageMs = this.#faultTarget.world.clock.monotonicMs() - this.#openedMs.get(host)!;
    if (host.member !== null && shared === undefined && ageMs < LISTEN_MS)
      wrong(`${host.name} has lost its state, and acknowledges ${key} without waiting for a hello`);
    if (epoch === undefined || !this.#guarded.has(epoch.id)) return;
    const { standby } = shared!.mode!;
    if (!this.#received.get(standby)!.has(key))
      wrong(
        `${host.name} has acknowledged ${key}, which the synchronous standby ${standby} never had`,
      );
    this.#promised.set(key, standby);
    if (!this.#mayLose) this.#owed.add(key);
  }

  #observeState(host: Host, received: Set<string>): void {
    const state = stateOf(host)!;
    const push = state.queue.push.bind(state.queue);
    const apply = state.apply.bind(state);
    const applied = (before: Site | undefined, epochId: number | undefined): void => {
      if (state.isPrimary && state.epoch!.id !== epochId) this.#checkChoice(host, state);
      this.#checkName(state, before);
      this.#applied(state);
    };
    state.queue.push = (request) => {
      for (const key of keyIn(request.data)) received.add(key);
      push(request);
    };
    state.apply = function* (...entry) {
      const before = synchronousSiteOf(state);
      const epochId = state.epoch?.id;
      yield* apply(...entry);
      applied(before, epochId);
    };
  }

  /** Only the operator may choose between two histories that are in contact. */
  #checkChoice(host: Host, { stored, epoch }: FederatedState): void {
    const { world, clusters } = this.#faultTarget;
    if (world.clock.monotonicMs() - this.quietMs < CONTACT_MS) return;
    if (this.#promoted.has(`${stored!.name} ${epoch!.previousId}`)) return;
    const own = appliedKeys(host);
    for (const other of clusters.flatMap(({ hosts }) => hosts)) {
      if (stateOf(other)?.epoch?.id !== epoch!.previousId) continue;
      const theirs = appliedKeys(other);
      const lost = theirs.find((key) => !own.includes(key));
      if (lost !== undefined && own.some((key) => !theirs.includes(key)))
        wrong(
          `${host.name} has chosen its history against that of ${other.name}, which has ${lost}`,
        );
    }
  }

  #checkName(state: FederatedState, before: Site | undefined): void {
    const after = synchronousSiteOf(state);
    if (before === undefined || after?.name !== before.name || after.id === before.id) return;
    if (!this.#offered.has(after.name))
      wrong(`the name of the synchronous standby ${after.name} has passed on without a command`);
  }

  /**
   * Once synchronous mode is active at a primary, only a fail-over suspends it, or a `promote` that
   * ends a successor's wait for the synchronous standby.
   */
  #applied({ stored, shared, epoch, isPrimary, queue }: FederatedState): void {
    if (shared === undefined || epoch === undefined) return;
    // A successor that has missed the step down takes over as after a failure.
    if (shared.successor === stored!.id) {
      this.#successors.set(epoch.id, shared.successor);
      if (queue.size > 0 && shared.waitsFor !== stored!.id) this.#endedWithQueue.add(epoch.id);
    }
    const isHandedOver = epoch.lossless && this.#successors.get(epoch.previousId) === epoch.primary;
    const isActive = shared.state === SynchronousState.ACTIVE;
    const isPromoted = this.#promoted.has(`${stored!.name} ${epoch.previousId}`);
    const hasEndedWait = isPromoted && this.#endedWithQueue.has(epoch.previousId);
    const isSuspended = hasEndedWait && !epoch.isSynchronous;
    const isInherited = isHandedOver && this.#guarded.has(epoch.previousId) && !isSuspended;
    if (isPrimary && (isActive || isInherited)) this.#guarded.set(epoch.id, stored!.name);
  }

  #checkSeed(host: Host, present: ReadonlySet<string>): void {
    const missing = (this.#replaced.get(host.member) ?? []).filter((key) => !present.has(key));
    this.#replaced.delete(host.member);
    if (missing.length === 0) return;
    const reports = host.disk
      .listSync("data/member")
      .filter((name) => name.endsWith(".jsonl"))
      .map((name) => readFile(host.disk, `data/member/${name}`).toString())
      .join("");
    for (const key of missing) {
      if (!reports.includes(`"${btoa(key)}"`))
        wrong(`a seed of ${host.name} drops ${key} without a report`);
    }
    this.#faultTarget.tally.count("lost write reported", missing.length);
  }
}
