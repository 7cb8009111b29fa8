import { inspect } from "node:util";
import { Prng } from "../../../src/base/prng.ts";
import type { FederatedKeySpace } from "../../../src/federation/federation.ts";
import { SynchronousState } from "../../../src/proto/gen/skeinpb.ts";
import { DEFAULT_FEATURE_GATES } from "../../../src/replica/config.ts";
import type { Outcome, Plan } from "../seeds/plan.ts";
import { Tally } from "../seeds/tally.ts";
import { Violation, type ViolationKind } from "../seeds/violation.ts";
import type { SimMemberOptions } from "../sim-member.ts";
import { Calls } from "./calls.ts";
import { HistoryChecker, type Report } from "./history-checker.ts";
import { Clients, signRenewals } from "./clients.ts";
import { readFile } from "./directories.ts";
import { block, FAULTS, type FaultTarget, primaryOf, WITNESS_TTL_S } from "./faults.ts";
import { FederationWorld, type Host, serves, stateOf, statusOf } from "./world.ts";

/** How long faults happen, in virtual ms. */
export const TROUBLE_MS = 25_000;
const FAULT_GAP_MS = { min: 300, max: 3500 } as const;
/** Long faults outlast the lease, the grace period and an election. */
const SHORT_FAULT_MS = { min: 50, max: 2500 } as const;
const LONG_FAULT_MS = { min: 5000, max: 10_000 } as const;
/** One in this many seeds begins with an outage of the witness, and one with that of a standby. */
const OUTAGE_EVERY = 3;
/** After the faults the clusters may need elections, Raft snapshots and seeds. */
const SETTLE_MS = 30_000;

/** Two or three clusters and a witness under load, with one fault after another. */
class FederationSimulation {
  readonly #plan: Plan;
  readonly #faultTarget: FaultTarget;
  readonly #checker = new HistoryChecker();
  readonly #clients: Clients;
  readonly #ends = new Set<() => void>();
  /** Each start of a replica, also inside a running process, as after a seed. */
  readonly #restarts: { readonly host: Host; readonly atMs: number }[] = [];
  /** A check that failed inside a member, which would otherwise count as its crash. */
  #violation: Violation | null = null;
  #isTroubled = true;

  constructor(plan: Plan) {
    this.#plan = plan;
    this.#faultTarget = newField(plan.seed);
    const { world, prng, tally, clusters, shunned } = this.#faultTarget;
    const msPerRead = prng.chance(0.3) ? { msPerRead: 0.2 } : {};
    world.tuning = (host) => ({ walSegmentBytes: 32 * 1024, ...msPerRead, ...this.#observe(host) });
    const hosts = (): Host[] => {
      // Clients return to an old primary once it has followed the new one.
      for (const cluster of shunned) if (serves(cluster, "STANDBY")) shunned.delete(cluster);
      return clusters.filter((cluster) => !shunned.has(cluster)).flatMap((each) => each.hosts);
    };
    this.#clients = new Clients({
      world,
      prng: prng.fork(),
      checker: this.#checker,
      tally,
      hosts,
    });
  }

  run(): Outcome {
    const { world, tally } = this.#faultTarget;
    let wrong: ViolationKind | null = null;
    let message: string = "";
    try {
      this.#setUp();
      this.#trouble();
      this.#settle();
      this.#judge();
    } catch (thrown) {
      const error = this.#violation ?? (thrown as Error);
      const isStuck = error.message.startsWith("never happened");
      wrong = error instanceof Violation ? error.wrong : isStuck ? "liveness" : "crash";
      message = wrong === "crash" ? String(error.stack) : error.message;
    }
    const atMs = world.clock.monotonicMs();
    const { answers } = this.#checker;
    const hash = answers.reduce((sum, each) => (sum * 31 + each.returnMs) % 2 ** 32, atMs);
    return { wrong, message, atMs, counts: [...tally.counts], hash };
  }

  /** Shows every state of a member's store to the checker. */
  #observe(host: Host): Partial<SimMemberOptions> {
    const { world, witness, tally } = this.#faultTarget;
    if (host.cluster === witness) return {};
    return {
      beforeRun: (replica, _surroundings, run) => {
        const { store, service } = replica;
        this.#restarts.push({ host, atMs: world.clock.monotonicMs() });
        const epochNow = (): number =>
          (replica.keySpace as Partial<FederatedKeySpace>).state?.epoch?.number ?? 0;
        signRenewals(replica.lessor, epochNow);
        const note = (): void => {
          const epoch = epochNow();
          try {
            this.#checker.published(host.name, store, { atMs: world.clock.monotonicMs(), epoch });
          } catch (error) {
            if (error instanceof Violation) this.#violation ??= error;
            throw error;
          }
        };
        const published = service.watch.published.bind(service.watch);
        const replaceDatabase = replica.replaceDatabase.bind(replica);
        service.watch.published = () => {
          note();
          published();
        };
        replica.replaceDatabase = () => {
          if (stateOf(host)?.shared !== undefined) tally.count("seeded again");
          replaceDatabase();
        };
        note();
        run();
      },
    };
  }

  #setUp(): void {
    const { world, prng, clusters, witness, usesWitness, isSynchronous } = this.#faultTarget;
    const [primary, ...standbys] = clusters;
    const calls = new Calls(world);
    world.start([...primary!.hosts, ...(usesWitness ? witness.hosts : [])]);
    calls.put(primary!.hosts[0]!, "k0", "first");
    for (const { hosts } of standbys) world.start(hosts);
    const isReady = (): boolean => standbys.every((cluster) => serves(cluster, "STANDBY"));
    world.until("standbys", () => isReady() && serves(primary!, "PRIMARY"));
    if (usesWitness) calls.useWitness(primary!, witness, WITNESS_TTL_S);
    if (isSynchronous) calls.useSynchronous(primary!, standbys[0]!, prng.chance(0.5) ? 3000 : 0);
  }

  #trouble(): void {
    const { world } = this.#faultTarget;
    this.#clients.start();
    if (this.#plan.seed % OUTAGE_EVERY === 1) this.#loseWitness();
    if (this.#plan.seed % OUTAGE_EVERY === 2) this.#loseStandbyThenPrimary();
    this.#nextFault();
    world.clock.runFor(this.#plan.troubleMsMax);
    this.#isTroubled = false;
    for (const end of this.#ends) end();
    this.#ends.clear();
  }

  /** The primary then depends on promises. Often the standbys can still reach the witness. */
  #loseWitness(): void {
    const { world, prng, tally, clusters, witness, usesWitness } = this.#faultTarget;
    if (!usesWitness) return;
    world.clock.runFor(1000);
    const hosts = prng.chance(0.6) ? clusters[0]!.hosts : clusters.flatMap((each) => each.hosts);
    this.#ends.add(block(this.#faultTarget, hosts, witness.hosts));
    world.clock.startTimer(2000 * WITNESS_TTL_S, () => {
      if (serves(clusters[0]!, "PRIMARY", 1)) tally.count("served on promises");
    });
  }

  /**
   * Cuts off the primary at the moment when it drops its synchronous standby. The witness then does
   * not learn of the writes that the standby lacks. Random faults almost never hit that moment.
   */
  #loseStandbyThenPrimary(): void {
    const { world, tally, clusters, witness, isSynchronous } = this.#faultTarget;
    if (!isSynchronous) return;
    const [primary, ...standbys] = clusters.map(({ hosts }) => hosts);
    world.clock.runFor(1000);
    const ends = [block(this.#faultTarget, primary!, standbys.flat())];
    const isDropped = (): boolean =>
      primary!.some((host) => stateOf(host)?.shared!.state === SynchronousState.OFF);
    if (world.clock.runUntil(isDropped, LONG_FAULT_MS.min)) tally.count("cut off after a drop");
    ends.push(block(this.#faultTarget, primary!, witness.hosts));
    world.clock.runFor(LONG_FAULT_MS.max);
    for (const end of ends) end();
  }

  #nextFault(): void {
    const { world, prng, tally, usesWitness } = this.#faultTarget;
    world.clock.startTimer(prng.between(FAULT_GAP_MS.min, FAULT_GAP_MS.max), () => {
      if (!this.#isTroubled) return;
      const kinds = Object.keys(FAULTS).filter(
        (kind) => usesWitness || !kind.startsWith("witness"),
      );
      const weighted = [...kinds, "switchover", "promotion", "cluster cut off", "link cut"];
      const kind = weighted[prng.below(weighted.length)]!;
      const { min, max } = prng.chance(0.5) ? LONG_FAULT_MS : SHORT_FAULT_MS;
      const end = this.#plan.without.includes(kind) ? null : FAULTS[kind]!(this.#faultTarget);
      this.#nextFault();
      if (end === null) return;
      world.logger?.log("info", `fault: ${kind}`);
      tally.count(kind);
      const own = (): void => end();
      this.#ends.add(own);
      world.clock.startTimer(prng.between(min, max), () => this.#ends.delete(own) && own());
    });
  }

  /** All clusters must serve again in one epoch, and all leases must end. */
  #settle(): void {
    const faultTarget = this.#faultTarget;
    const { world, clusters, tally } = faultTarget;
    const hosts = clusters.flatMap((cluster) => cluster.hosts);
    const isSettled = (): boolean => {
      const primary = primaryOf(faultTarget);
      const epoch = statusOf(primary.hosts[0]!)?.epoch;
      return clusters.every((each) =>
        serves(each, each === primary ? "PRIMARY" : "STANDBY", epoch),
      );
    };
    world.until("one primary", isSettled, SETTLE_MS);
    world.clock.runFor(1000);
    this.#clients.stop();
    const isEqual = (): boolean =>
      hosts.every(({ member }) => member!.host.isOpen && member!.replica.lessor.size === 0) &&
      new Set(hosts.map((host) => statusOf(host)!.header!.revision)).size === 1;
    world.until(
      "the end of all leases, and equal revisions",
      () => isSettled() && isEqual(),
      SETTLE_MS,
    );
    const calls = new Calls(world);
    for (const { hosts: own } of clusters) calls.put(own[0]!, "last", own[0]!.name);
    world.until("equal revisions", isEqual, SETTLE_MS);
    const hashes = new Set(hosts.map((host) => calls.hash(host)));
    if (hashes.size > 1) throw new Violation("answer", `hashes differ: ${[...hashes].join("; ")}`);
    const recordOf = (host: Host): string => {
      const { epochs, sites, sequence, witness } = stateOf(host)!.shared!;
      return inspect({ epochs, sites, sequence, witness }, { depth: null });
    };
    world.until("equal records", () => new Set(hosts.map(recordOf)).size === 1);
    tally.count("settled");
  }

  #judge(): void {
    const { clusters, tally, isSynchronous } = this.#faultTarget;
    const hosts = clusters.flatMap((cluster) => cluster.hosts);
    const { epochs } = stateOf(hosts[0]!)!.shared!;
    const lost = this.#checker.judge(epochs, hosts.flatMap(reportsOf));
    const lossy = epochs.slice(1).filter(({ lossless }) => !lossless).length;
    if (isSynchronous) this.#checker.judgeSynchronous(epochs, (site) => this.#restartsMsOf(site));
    tally.count("lost write reported", lost);
    tally.count("epoch with a bump", lossy);
    tally.count("epoch without loss", epochs.length - 1 - lossy);
  }

  #restartsMsOf(site: number): number[] {
    const own = this.#restarts.filter(({ host }) => stateOf(host)!.stored!.id === site);
    return own.map(({ atMs }) => atMs);
  }
}

function reportsOf(host: Host): Report[] {
  return statusOf(host)!.reports.map(({ path }) => {
    const lines = readFile(host.disk, path).toString().trim().split("\n");
    const [head, ...changes] = lines.map((line) => JSON.parse(line) as Record<string, number>);
    const revisions = new Set(changes.map((change) => change["revision"]!));
    const compacted = [head!["afterRevision"]!, head!["compactRevision"]!] as const;
    return { compacted, revisions };
  });
}

function newField(seed: number): FaultTarget {
  const prng = new Prng(seed);
  const world = new FederationWorld(seed);
  const usesWitness = prng.chance(0.85);
  const config = {
    // In half of the runs a standby that is away for some seconds needs a new seed.
    ...(prng.chance(0.5) ? { snapshotCount: 40, snapshotCatchupEntries: 10, maxWals: 2 } : {}),
    backendBatchLimitOps: prng.chance(0.3) ? 3 : 10_000,
    featureGates: { ...DEFAULT_FEATURE_GATES, FastLeaseKeepAlive: prng.chance(0.8) },
  };
  const size = (): number => (prng.chance(0.6) ? 3 : 1);
  const east = world.add("east", size(), undefined, config);
  const clusters = [east, world.add("west", size(), east, config)];
  if (usesWitness && prng.chance(0.25)) clusters.push(world.add("north", 1, east, config));
  const witness = world.add("witness", prng.chance(0.15) ? 3 : 1);
  const farMs = prng.chance(0.7) ? prng.between(5, 60) : 0;
  const hosts = world.clusters.flatMap((cluster) => cluster.hosts);
  for (const from of hosts) {
    for (const to of hosts)
      if (from.cluster !== to.cluster) world.network.slow(from.name, to.name, farMs);
  }
  const isSynchronous = prng.chance(0.5) && usesWitness;
  return {
    world,
    prng,
    tally: new Tally(),
    clusters,
    witness,
    usesWitness,
    isSynchronous,
    shunned: new Set(),
  };
}

/** Runs one seed. */
export function runPlan(plan: Plan): Outcome {
  return new FederationSimulation(plan).run();
}
