import { MemoryBudget } from "../../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../../platform/sched/scheduler.ts";
import { QUIET } from "../../../raft/logger.ts";
import type { Message } from "../../../raft/message.ts";
import { type Entry, NO_CONF_STATE } from "../../../raft/types.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { SeededRandom } from "../../../sim/world/random.ts";
import { Group } from "../group.ts";
import { ManualLog } from "./fakes.ts";

/** One member of a `TestCluster`. Its entries have two bytes: its id, and the proposal's id. */
export class TestMember {
  readonly id: bigint;
  readonly group: Group;
  readonly memory = new MemoryBudget();
  /** The ids of the applied proposals of all members, in the order of the log. */
  readonly applied: number[] = [];
  /** The ids of this member's proposals that the group has failed. */
  readonly lost: number[] = [];
  /** The ids of this member's proposals whose calls have ended. */
  readonly ended = new Set<number>();
  /** False makes the member look like etcd to the others. */
  supportsFailover = true;
  /** False keeps the member's proposals in its queue. */
  canReach = true;
  /** See `GroupOptions.appliesUnsynced`. */
  appliesUnsynced = true;
  readonly log = new ManualLog();
  /** The duration of a sync of this member's log. A test may raise it, but must not lower it. */
  syncMs = 0;

  constructor(cluster: TestCluster, id: bigint, { size = 3, preVote = true }: TestClusterOptions) {
    const { clock } = cluster;
    const voters = Array.from({ length: size }, (_, at) => BigInt(at + 1));
    const { log } = this;
    log.flush = () => {
      const { ticket } = log;
      clock.startTimer(this.syncMs, () => {
        log.durable = ticket;
        this.group.durable();
      });
    };
    this.id = id;
    this.group = new Group({
      scheduler: new Scheduler(clock),
      memory: this.memory,
      id,
      start: {
        hardState: { term: 0, vote: 0n, commit: 0 },
        confState: { ...NO_CONF_STATE, voters },
        applied: { index: 0, term: 0 },
        entries: [],
      },
      log,
      stateMachine: { apply: (entries, from) => this.#apply(entries[from]!), isBlocked: false },
      appliesUnsynced: () => this.appliesUnsynced,
      owner: {
        idOf: ({ data }) => (data[0] === Number(id) ? data[1]! : 0),
        mayRepeat: (proposal) => !this.ended.has(proposal),
        isAbandoned: (proposal) => this.ended.has(proposal),
        lost: (proposal) => void this.lost.push(proposal),
      },
      clock,
      random: new SeededRandom(Number(id)),
      logger: QUIET,
      tickMs: 100,
      electionTicks: 10,
      preVote,
      keptEntriesMax: 1000,
      proposalTimeoutMs: 7000,
      send: (messages) => messages.forEach((message) => cluster.carry(message)),
      canReach: () => this.canReach,
      queuedBytes: () => 0,
      onRole: () => {},
      onReadable: () => {},
      onTick: () => {},
      onFatal: (error) => {
        throw error;
      },
    });
    this.group.start();
  }

  /** Makes a proposal with an id from 1 to 255. */
  propose(id: number): void {
    this.group.propose(Uint8Array.of(Number(this.id), id));
  }

  #apply({ data }: Entry): number {
    if (data.length > 0) this.applied.push(data[1]!);
    return 1;
  }
}

export interface TestClusterOptions {
  /** The number of members. Default: 3. */
  readonly size?: number;
  /** Whether the members use Raft's pre-vote. Default: true. */
  readonly preVote?: boolean;
}

/** Groups on a network that the test controls, with a tick of 100 ms. Member 1 leads at first. */
export class TestCluster {
  readonly clock = new VirtualClock();
  readonly members: TestMember[] = [];
  /** The messages that `drops` has chosen. A test can `deliver` them late. */
  readonly dropped: Message[] = [];
  drops = (_message: Message): boolean => false;
  latencyMs = 1;

  constructor(options: TestClusterOptions = {}) {
    for (let id = 1n; id <= (options.size ?? 3); id += 1n) {
      this.members.push(new TestMember(this, id, options));
    }
    this.member(1).group.advanceElection(20);
    this.clock.runFor(250);
  }

  member(id: number | bigint): TestMember {
    return this.members[Number(id) - 1]!;
  }

  /** Drops all messages from and to these members, and no others. */
  isolate(...ids: readonly bigint[]): void {
    this.drops = ({ from, to }) => ids.includes(from) || ids.includes(to);
  }

  /** Lets member `from` transfer its leadership, and waits for 20 ms. */
  handOver(from: number, to: number): void {
    this.member(from).group.transferLeadership(BigInt(to));
    this.clock.runFor(20);
  }

  /** Delivers a message after the latency, unless `drops` chooses it. */
  carry(message: Message): void {
    if (this.drops(message)) this.dropped.push(message);
    else this.clock.startTimer(this.latencyMs, () => this.deliver(message));
  }

  deliver(message: Message): void {
    this.member(message.to).group.receive(message, this.member(message.from).supportsFailover);
  }
}
