// Programs on top of etcd's Go client go through one fault, and must notice nothing that etcd would
// have spared them (docs/design/failover.md#redirects). Nobody compacts during the fault, so no
// watcher has an excuse.
import { Prng } from "../../../../../src/base/prng.ts";
import * as pb from "../../../../../src/proto/gen/etcdserverpb.ts";
import { field, message } from "../../../../compat/errors/proto-writer.ts";
import type { Outcome, Plan } from "../../../seeds/plan.ts";
import { Tally } from "../../../seeds/tally.ts";
import type { Outcome as CallOutcome } from "../../../sim-member.ts";
import { ClusterWorld, type Machine, putBytes } from "../../world.ts";
import { text } from "../keys.ts";
import { boundTraffic } from "../traffic-checker.ts";
import { CONSUMER_FAULTS, type ConsumerFault } from "./faults.ts";
import { GoClient, type GoOptions, GoWatcher, NO_LEADER } from "./go-client.ts";

const KEYS = ["a", "b", "c"] as const;
const CLIENTS = 8;
const STEPS = 30;
/** The times below are in ms from the beginning of the fault, with an election timeout of 1 s. */
const REDIRECT_MS_MIN = 1300;
/** Some run of etcd keeps a stream that requires a leader until 5 s after the last heartbeat. */
const STREAM_NO_LEADER_MS = { min: 4800, max: 5300 } as const;
/** etcd refuses a new call that requires a leader after 2 s at the latest. */
const CALL_NO_LEADER_MS = 2300;
/** By this time, a member has noticed that it is cut off, and forwards no further write. */
const NOTICED_MS = 600;
/** By this time, the sick member redirects in each fault that lasts for so long. */
const REDIRECTING_MS = 6500;
/** The longest wait of a client of all members for its first attempt at such a member. */
const DETOUR_MS = 400;
/** etcd lets a request wait for this long. */
const TIMEOUT_MS = 7000;
const DEADLINE_MS = 60_000;
/** After a fault, the members elect a leader and catch up within this time. */
const RECOVERY_MS = 4000;
const SESSION = { id: 7n, ttlSeconds: 6, renewalMs: 2000 } as const;

/** One run: three members, some clients, and one fault. */
class ConsumerSimulation {
  readonly tally = new Tally();
  readonly problems: string[] = [];
  readonly world: ClusterWorld;
  readonly #prng: Prng;
  readonly #fault: ConsumerFault;
  readonly #lengthMs: number;
  readonly #sick: Machine;
  readonly #healthy: Machine;
  /** False if members send no periodic notifications, so that each one is due to a move. */
  readonly #isPeriodic: boolean;
  readonly #clients: GoClient[] = [];
  /** All events, as a watcher sees them that is never redirected. */
  readonly #history: { readonly key: string; readonly revision: number }[] = [];
  #compactRevision = 1;
  #beganMs = Number.POSITIVE_INFINITY;
  #openCalls = 0;

  constructor(prng: Prng, fault: ConsumerFault) {
    this.#prng = prng;
    this.#fault = fault;
    this.#lengthMs = fault.lengthMs(prng);
    this.#isPeriodic = prng.chance(0.3);
    const config = {
      memoryLimitBytes: 256 * 1024 * 1024,
      watchProgressNotifyIntervalMs: this.#isPeriodic ? 500 : 600_000,
      snapshotCatchupEntries: fault.mayNeedSnapshot === true && prng.chance(0.5) ? 5 : 5000,
    };
    this.world = new ClusterWorld(prng.uint32(), 3, { config });
    this.world.tuning = {
      beforeRun: ({ group }, _surroundings, run) => {
        boundTraffic(group, this.world.clock, this.problems);
        run();
      },
    };
    this.world.start();
    this.world.newLeader();
    const at = prng.below(3);
    this.#sick = this.world.machines[at]!;
    this.#healthy = this.world.machines[(at + 1) % 3]!;
  }

  run(): void {
    const { world } = this;
    this.#recordHistory();
    for (let at = 0; at < CLIENTS; at += 1) this.#clients.push(this.#newClient());
    const cache = this.#startWatchCache();
    this.#startSessions();
    for (let at = 0; at < STEPS; at += 1) this.#step();
    this.#beganMs = world.clock.monotonicMs();
    const heal = this.#fault.begin(world, this.#sick, this.#healthy);
    this.#scheduleCalls(cache);
    world.clock.runFor(this.#lengthMs);
    heal();
    world.clock.runFor(RECOVERY_MS);
    for (const key of KEYS) world.put(this.#healthy, key, "last");
    world.clock.runFor(1000);
    this.#judge();
  }

  get #faultMs(): number {
    return this.world.clock.monotonicMs() - this.#beganMs;
  }

  get #revision(): number {
    return this.#history.at(-1)?.revision ?? 1;
  }

  #recordHistory(): void {
    const member = this.#healthy.member!;
    const callId = member.open("Watch/Watch", (bytes) => {
      for (const { kv } of pb.decodeWatchResponse(bytes, 0, bytes.length).events) {
        this.#history.push({ key: text(kv!.key), revision: kv!.modRevision });
      }
    });
    member.send(callId, field(1, message([1, "a"], [2, "z"])));
  }

  #newClient(chosen: Partial<GoOptions> = {}): GoClient {
    const prng = this.#prng;
    return new GoClient({
      clock: this.world.clock,
      version: prng.chance(0.5) ? "3.7" : "3.5.7",
      endpoints: prng.chance(0.5) ? [this.#sick] : this.#allEndpoints(),
      requiresLeader: prng.chance(0.3),
      onStreamEnd: (at, status) => this.#judgeStreamEnd(at, status),
      ...chosen,
    });
  }

  #allEndpoints(): Machine[] {
    return [this.#sick, ...this.world.machines.filter((each) => each !== this.#sick)];
  }

  /** Watches as Kubernetes' cache does, on a stream of its own. It must always move. */
  #startWatchCache(): GoWatcher {
    const client = this.#newClient({ endpoints: this.#allEndpoints(), requiresLeader: true });
    const watcher = new GoWatcher("idle", this.#revision + 1, true);
    client.watch(watcher);
    this.#clients.push(client);
    return watcher;
  }

  /** One client of all members has a short lease. Another renews only at the sick member. */
  #startSessions(): void {
    const { id, ttlSeconds, renewalMs } = SESSION;
    const grant = pb.encodeLeaseGrantRequestToBytes({ id, ttl: ttlSeconds });
    this.world.call(this.#sick, "Lease/LeaseGrant", grant);
    this.#newClient({ endpoints: this.#allEndpoints() }).keepAlive(id, renewalMs);
    this.#newClient({ endpoints: [this.#sick] }).keepAlive(id + 1n, renewalMs);
  }

  /** Does one random thing before the fault, and lets it finish. */
  #step(): void {
    const { world } = this;
    const prng = this.#prng;
    const key = KEYS[prng.below(KEYS.length)]!;
    const client = this.#clients[prng.below(CLIENTS)]!;
    const kept = this.#compactRevision + prng.below(this.#revision - this.#compactRevision + 1);
    const choice = prng.float();
    if (choice < 0.35) world.put(this.#sick, key, "v");
    else if (choice < 0.4) world.call(this.#sick, "DeleteRange", field(1, key));
    else if (choice < 0.47) {
      this.#compactRevision = prng.chance(0.5) ? kept : this.#revision;
      world.call(this.#sick, "Compact", field(1, this.#compactRevision));
    } else if (choice < 0.6) client.requestProgress();
    else {
      // A compaction removes earlier events, and those of its own revision only in part.
      const from = [0, 0, kept + 1, this.#revision + 1][prng.below(4)]!;
      client.watch(new GoWatcher(prng.chance(0.2) ? "unchanged" : key, from, prng.chance(0.5)));
    }
    world.clock.runFor(50);
  }

  /** Plans the calls during the fault. */
  #scheduleCalls(cache: GoWatcher): void {
    const { lacks, mayNeedSnapshot = false } = this.#fault;
    const during = (atMs: number, work: () => void): void => {
      if (atMs + DETOUR_MS < this.#lengthMs) this.world.clock.startTimer(atMs, work);
    };
    const put = (key: string): void => {
      this.#healthy.member!.call("Put", putBytes(key, "during"), () => {});
    };
    for (const key of KEYS) during(this.#prng.below(REDIRECTING_MS), () => put(key));
    // The installation of a Raft snapshot ends the calls in flight, as the reference says.
    if (!mayNeedSnapshot) {
      during(lacks === "disk" ? REDIRECTING_MS : NOTICED_MS, () => this.#callSickMember());
    }
    if (lacks !== "disk") during(CALL_NO_LEADER_MS, () => this.#callForLeader());
    if (lacks !== "disk") during(STREAM_NO_LEADER_MS.max, () => this.#expectNoLeader());
    if (lacks === "quorum") return;
    during(REDIRECTING_MS, () => {
      put(cache.key);
      this.#callAllMembers();
    });
    during(REDIRECTING_MS + 1000, () => {
      if (cache.events.length === 0) this.problems.push("the watch cache has not moved");
    });
  }

  /** Returns a callback that checks the outcome of a call which begins now. */
  #expect(
    what: string,
    isRight: (status: string, tookMs: number) => boolean,
  ): (outcome: CallOutcome) => void {
    const beganMs = this.#faultMs;
    this.#openCalls += 1;
    return (outcome) => {
      this.#openCalls -= 1;
      const status = outcome.ok ? "OK" : outcome.text;
      const tookMs = Math.round(this.#faultMs - beganMs);
      if (!isRight(status, tookMs)) this.problems.push(`${what} took ${tookMs} ms: ${status}`);
    };
  }

  /** A Go client with one endpoint outlasts the fault, and any other client waits as on etcd. */
  #callSickMember(): void {
    const client = this.#newClient({ endpoints: [this.#sick], requiresLeader: false });
    const succeeds = (what: string) => this.#expect(what, (status) => status === "OK");
    client.call("Range", field(1, "a"), DEADLINE_MS, succeeds("a get with one endpoint"));
    client.call("Put", putBytes("once", "v"), DEADLINE_MS, succeeds("a put with one endpoint"));
    const waits = this.#expect("a put of another client", (status, tookMs) => {
      return status === "OK" || tookMs >= TIMEOUT_MS;
    });
    this.#sick.member!.call("Put", putBytes("other", "v"), waits);
  }

  #callAllMembers(): void {
    const client = this.#newClient({ endpoints: this.#allEndpoints(), requiresLeader: false });
    const isPrompt = (status: string, tookMs: number) => status === "OK" && tookMs <= DETOUR_MS;
    client.call("Range", field(1, "b"), DEADLINE_MS, this.#expect("a moved get", isPrompt));
    client.call("Put", putBytes("moved", "v"), DEADLINE_MS, this.#expect("a moved put", isPrompt));
  }

  #callForLeader(): void {
    const client = this.#newClient({ endpoints: [this.#sick], requiresLeader: true });
    const isRefused = (status: string, tookMs: number) => status === NO_LEADER && tookMs === 0;
    const done = this.#expect("a put that requires a leader", isRefused);
    client.call("Put", putBytes("led", "v"), DEADLINE_MS, done);
  }

  #expectNoLeader(): void {
    for (const { options, watchers } of this.#clients) {
      if (!options.requiresLeader || options.endpoints.length > 1) continue;
      if (watchers.every(({ error }) => error !== null)) continue;
      this.problems.push("a watch that requires a leader has outlived etcd's limit");
    }
  }

  #judgeStreamEnd(at: Machine, status: string): void {
    const faultMs = this.#faultMs;
    const isSick = at === this.#sick || this.#fault.lacks === "quorum";
    const earliestMs = status === NO_LEADER ? STREAM_NO_LEADER_MS.min : REDIRECT_MS_MIN;
    this.tally.count(status === NO_LEADER ? "stream without a leader" : "stream moved");
    if (isSick && faultMs >= earliestMs && faultMs < this.#lengthMs + RECOVERY_MS) return;
    this.problems.push(`${at.name} ended a stream after ${faultMs.toFixed(0)} ms: ${status}`);
  }

  #judge(): void {
    for (const { options, watchers } of this.#clients) {
      for (const watcher of watchers) {
        const problem = this.#problemOf(watcher);
        const name = `a watcher of ${watcher.key} from ${watcher.from}, client ${options.version}`;
        if (problem !== null) this.problems.push(`${name}: ${problem}`);
      }
    }
    if (this.#openCalls > 0) this.problems.push("a call has not ended");
    for (const once of ["once", "moved"]) {
      const copies = this.#history.filter(({ key }) => key === once).length;
      if (copies > 1) this.problems.push(`the put of ${once} was applied ${copies} times`);
    }
    const lease = this.#healthy.member!.replica.lessor.size;
    if (lease === 0 && this.#fault.lacks !== "quorum") this.problems.push("the session has ended");
  }

  #problemOf({
    key,
    from,
    progressNotify,
    events,
    notifications,
    error,
  }: GoWatcher): string | null {
    if (error !== null && error !== NO_LEADER) return error;
    if (!progressNotify && notifications.length > 0) return "it got a notification unasked";
    if (!this.#isPeriodic) {
      this.tally.count("notified of a move", notifications.length);
      const isAtEvent = notifications.some(({ revision, lastEvent }) => revision === lastEvent);
      if (isAtEvent) return "a move has notified it of the revision of its last event";
    }
    const expected = this.#history
      .filter((event) => event.key === key && event.revision >= from)
      .map(({ revision }) => revision)
      .slice(0, error === null ? Infinity : events.length);
    return events.join() === expected.join() ? null : `it got ${events}, and not ${expected}`;
  }
}

/** Runs the consumers through one fault. The plan determines everything that happens. */
export function runConsumerPlan({ seed, without }: Plan): Outcome {
  const prng = new Prng(seed);
  const kinds = Object.keys(CONSUMER_FAULTS);
  const kind = kinds[prng.below(kinds.length)]!;
  if (without.includes(kind)) return { wrong: null, message: "", atMs: 0, counts: [], hash: 0 };
  const simulation = new ConsumerSimulation(prng, CONSUMER_FAULTS[kind]!);
  const { tally, problems, world } = simulation;
  tally.count(kind);
  try {
    simulation.run();
  } catch (error) {
    world.fatal.push(error as Error);
  }
  const crash = world.fatal[0]?.stack;
  const problem = problems.length === 0 ? null : "answer";
  return {
    wrong: crash === undefined ? problem : "crash",
    message: crash ?? (problem === null ? "" : `${kind}: ${problems[0]}`),
    atMs: world.clock.monotonicMs(),
    counts: [...tally.counts],
    hash: world.network.sentBytes,
  };
}
