import type { Prng } from "../../../src/base/prng.ts";
import { DataFileError, readDirectives } from "../../../src/raft/testing/data-file.ts";
import { interactionCommands } from "../../../src/raft/testing/interaction/commands.ts";
import { Environment } from "../../../src/raft/testing/interaction/environment.ts";
import { ProgressState } from "../../../src/raft/tracker/progress.ts";
import { StateType } from "../../../src/raft/types.ts";

/**
 * A random scenario in the language of the golden files, as a list of commands. It has no outputs,
 * because those come from the Go library. The commands also run on Skein's core while they are
 * chosen, so that they make sense; for instance, only applied entries are compacted. Election
 * time-outs are set before each tick, since the library draws them at random.
 */
export function randomScenario(prng: Prng): readonly string[] {
  return new ScenarioWriter(prng).write();
}

/** Joins commands to a scenario file whose outputs are still to be recorded. */
export function scenarioFile(commands: readonly string[]): string {
  return commands.map((command) => `${command}\n----\nok\n`).join("\n");
}

const COMMANDS_MIN = 15;
const COMMANDS_MAX = 70;
const NODES_MAX = 6;
/** The types of messages that members send to each other. */
const MESSAGE_TYPES = [
  "MsgApp",
  "MsgAppResp",
  "MsgHeartbeat",
  "MsgHeartbeatResp",
  "MsgPreVoteResp",
  "MsgProp",
  "MsgReadIndex",
  "MsgReadIndexResp",
  "MsgSnap",
  "MsgTimeoutNow",
  "MsgVote",
  "MsgVoteResp",
];
/**
 * Upper limit for random sizes, in bytes. Some entries of a scenario exceed them and some do not.
 */
const BYTES_MAX = 120;

class ScenarioWriter {
  readonly #prng: Prng;
  readonly #commands: string[] = [];
  readonly #environment = new Environment();
  readonly #interpret = interactionCommands(this.#environment);
  readonly #isAsync: boolean;
  readonly #changesMembers: boolean;
  #nodes = 0;
  #proposals = 0;
  #reads = 0;
  /** True when a command has made the core fail. Nothing after that can be compared. */
  #isOver = false;

  constructor(prng: Prng) {
    this.#prng = prng;
    this.#isAsync = prng.chance(0.4);
    this.#changesMembers = prng.chance(0.7);
  }

  write(): readonly string[] {
    this.#bootstrap();
    const count = this.#prng.between(COMMANDS_MIN, COMMANDS_MAX);
    for (let at = 0; at < count && !this.#isOver; at += 1) this.#step();
    this.#push("stabilize");
    this.#push("raft-state");
    for (let id = 1; id <= this.#nodes; id += 1) {
      this.#push(`status ${id}`);
      this.#push(`raft-log ${id}`);
    }
    return this.#commands;
  }

  #push(command: string): void {
    if (this.#isOver) return;
    this.#commands.push(command);
    try {
      for (const directive of readDirectives(command)) this.#interpret(directive);
    } catch (error) {
      this.#isOver = true;
      // Members that never stop sending messages would not stop in the library either.
      if (error instanceof DataFileError) this.#commands.pop();
    }
  }

  #bootstrap(): void {
    const prng = this.#prng;
    const voters = prng.between(1, 5);
    const learners = prng.chance(0.3) ? prng.between(1, NODES_MAX - voters) : 0;
    const index = prng.between(2, 12);
    this.#nodes = voters + learners;
    const ids = (from: number, count: number): string =>
      Array.from({ length: count }, (_, at) => from + at).join(",");
    const learnerList = learners > 0 ? ` learners=(${ids(voters + 1, learners)})` : "";
    const members = `voters=(${ids(1, voters)})${learnerList} index=${index}`;
    // In some scenarios the first members have other options than the rest, as during a rolling
    // change of a cluster.
    const first = prng.chance(0.4) ? prng.between(1, this.#nodes) : this.#nodes;
    for (const count of [first, this.#nodes - first]) {
      if (count > 0) this.#push(`add-nodes ${count} ${members}${this.#options()}`);
    }
    // Most scenarios start with a leader.
    if (!prng.chance(0.8)) return;
    this.#push("campaign 1");
    this.#push("stabilize");
    // A leader elected in the term of the first snapshot knows at once what is committed, unlike
    // one of a later term.
    if (prng.chance(0.5)) this.#push(`campaign ${this.id()}`);
  }

  #options(): string {
    const prng = this.#prng;
    let text = this.#isAsync ? " async-storage-writes=true" : "";
    if (prng.chance(0.4)) text += " prevote=true";
    const checkQuorum = prng.chance(0.4);
    if (checkQuorum) text += " checkquorum=true";
    if (checkQuorum && prng.chance(0.3)) text += " read-only=lease-based";
    if (prng.chance(0.4)) text += ` inflight=${prng.between(1, 4)}`;
    text += this.#sizes();
    if (prng.chance(0.15)) text += " disable-conf-change-validation=true";
    if (prng.chance(0.3)) text += " step-down-on-removal=true";
    if (prng.chance(0.1)) text += " disable-proposal-forwarding=true";
    return text;
  }

  #sizes(): string {
    const prng = this.#prng;
    let text = "";
    const perMessage = prng.chance(0.3) ? prng.below(BYTES_MAX) : undefined;
    if (perMessage !== undefined) {
      text += ` max-size-per-msg=${perMessage}`;
      if (prng.chance(0.5)) {
        text += ` max-inflight-bytes=${prng.between(Math.max(1, perMessage), 2 * BYTES_MAX)}`;
      }
    }
    // When both sizes are 0, the library panics at the first entry to apply.
    if (perMessage === 0 || prng.chance(0.3)) {
      text += ` max-committed-size-per-ready=${prng.between(1, BYTES_MAX)}`;
    }
    if (prng.chance(0.2)) text += ` max-uncommitted-size=${prng.between(1, 2 * BYTES_MAX)}`;
    return text;
  }

  #step(): void {
    const prng = this.#prng;
    const total = STEPS.reduce((sum, [weight]) => sum + weight, 0);
    let draw = prng.below(total);
    for (const [weight, step] of STEPS) {
      if (draw < weight) {
        step.call(null, this);
        return;
      }
      draw -= weight;
    }
  }

  id(): number {
    return this.#prng.between(1, this.#nodes);
  }

  /** The ids of some members, in ascending or descending order. */
  ids(): string {
    const all = Array.from({ length: this.#nodes }, (_, at) => at + 1);
    const chosen = all.filter(() => this.#prng.chance(0.6));
    if (chosen.length === 0) chosen.push(this.id());
    if (this.#prng.chance(0.2)) chosen.reverse();
    return chosen.join(" ");
  }

  campaign(): void {
    this.#push(`campaign ${this.id()}`);
  }

  propose(): void {
    this.#proposals += 1;
    const long = this.#prng.chance(0.2) ? "x".repeat(this.#prng.between(1, 90)) : "";
    this.#push(`propose ${this.id()} prop_${this.#proposals}${long}`);
  }

  proposeConfChange(): void {
    if (!this.#changesMembers) return;
    const prng = this.#prng;
    const change = (): string => `${"vvlru"[prng.below(5)]}${prng.between(1, NODES_MAX)}`;
    if (prng.chance(0.3)) {
      this.#push(`propose-conf-change ${this.id()} v1=true\n${change()}`);
      return;
    }
    const transition = ["", "", " transition=auto", " transition=implicit", " transition=explicit"];
    const count = prng.below(4);
    const input = count === 0 ? "" : `\n${Array.from({ length: count }, change).join(" ")}`;
    this.#push(`propose-conf-change ${this.id()}${transition[prng.below(5)]}${input}`);
  }

  addNode(): void {
    if (this.#nodes >= NODES_MAX || !this.#changesMembers) return;
    this.#nodes += 1;
    this.#push(`add-nodes 1${this.#options()}`);
  }

  processReady(): void {
    this.#push(`process-ready ${this.ids()}`);
  }

  deliver(): void {
    const prng = this.#prng;
    const type = prng.chance(0.15)
      ? ` type=${MESSAGE_TYPES[prng.below(MESSAGE_TYPES.length)]}`
      : "";
    this.#push(`deliver-msgs ${this.ids()}${type}`);
  }

  drop(): void {
    this.#push(`deliver-msgs drop=(${this.ids().replaceAll(" ", ",")})`);
  }

  readIndex(id = this.id()): void {
    this.#reads += 1;
    this.#push(`read-index ${id} read_${this.#reads}`);
  }

  /**
   * Asks a new leader for a read index before its first entry is committed. It does not know yet
   * what is committed.
   */
  askNewLeader(): void {
    const id = this.id();
    const all = Array.from({ length: this.#nodes }, (_, at) => at + 1);
    const others = all.filter((each) => each !== id).join(" ");
    this.#push(`campaign ${id}`);
    this.#push(`process-ready ${id}`);
    if (others !== "") {
      this.#push(`deliver-msgs ${others}`);
      this.#push(`process-ready ${others}`);
    }
    this.#push(`deliver-msgs ${id}`);
    this.readIndex(id);
  }

  restart(): void {
    this.#push(`restart ${this.id()}`);
  }

  /** Reports the result of a snapshot; preferably of one that is being sent. */
  reportSnapshot(): void {
    const inFlight = this.#environment.nodes.flatMap(({ id, raw }) =>
      raw.core.tracker.peers
        .filter(({ state }) => state === ProgressState.snapshot)
        .map((peer) => `${id} ${peer.id}`),
    );
    const about = inFlight.at(this.#prng.below(Math.max(1, inFlight.length)));
    const failed = this.#prng.chance(0.5) ? " failed=true" : "";
    this.#push(`report-snapshot ${about ?? `${this.id()} ${this.id()}`}${failed}`);
  }

  stabilize(): void {
    this.#push(`stabilize ${this.ids()}`);
  }

  stabilizeAll(): void {
    this.#push(this.#prng.chance(0.1) ? "stabilize log-level=none" : "stabilize");
  }

  tick(): void {
    const prng = this.#prng;
    const id = this.id();
    this.#push(`set-randomized-election-timeout ${id} timeout=${prng.between(3, 5)}`);
    this.#push(`${prng.chance(0.5) ? "tick-election" : "tick-heartbeat"} ${id}`);
  }

  transfer(): void {
    this.#push(`transfer-leadership from=${this.id()} to=${this.id()}`);
  }

  forget(): void {
    this.#push(`forget-leader ${this.id()}`);
  }

  unreachable(): void {
    this.#push(`report-unreachable ${this.id()} ${this.id()}`);
  }

  /** Sends a snapshot from a leader: the others take each such message for one of their leader. */
  snapshot(): void {
    const to = this.id();
    const leaders = this.#environment.nodes.filter(
      ({ id, raw }) => raw.core.state === StateType.leader && id !== BigInt(to),
    );
    const from = leaders.at(this.#prng.below(Math.max(1, leaders.length)));
    if (from !== undefined) this.#push(`send-snapshot ${from.id} ${to}`);
  }

  compact(): void {
    const id = this.id();
    const { storage, raw } = this.#environment.node(BigInt(id));
    const first = storage.firstIndex();
    // In asynchronous mode, applied entries may not be on disk yet.
    const last = Math.min(storage.lastIndex(), raw.core.log.applied);
    if (first <= last) this.#push(`compact ${id} ${this.#prng.between(first, last)}`);
  }

  threads(): void {
    if (!this.#isAsync) return;
    const thread = this.#prng.chance(0.6) ? "append" : "apply";
    this.#push(`process-${thread}-thread ${this.ids()}`);
  }

  status(): void {
    this.#push(`status ${this.id()}`);
  }

  state(): void {
    this.#push("raft-state");
  }
}

/** The possible steps with their weights. */
const STEPS: readonly (readonly [number, (writer: ScenarioWriter) => void])[] = [
  [3, (writer) => writer.campaign()],
  [12, (writer) => writer.propose()],
  [4, (writer) => writer.proposeConfChange()],
  [1, (writer) => writer.addNode()],
  [12, (writer) => writer.processReady()],
  [10, (writer) => writer.deliver()],
  [4, (writer) => writer.drop()],
  [5, (writer) => writer.stabilize()],
  [5, (writer) => writer.stabilizeAll()],
  [8, (writer) => writer.tick()],
  [2, (writer) => writer.transfer()],
  [2, (writer) => writer.forget()],
  [2, (writer) => writer.unreachable()],
  [4, (writer) => writer.readIndex()],
  [2, (writer) => writer.askNewLeader()],
  [1, (writer) => writer.restart()],
  [2, (writer) => writer.reportSnapshot()],
  [1, (writer) => writer.snapshot()],
  [3, (writer) => writer.compact()],
  [10, (writer) => writer.threads()],
  [2, (writer) => writer.status()],
  [2, (writer) => writer.state()],
];
