import { assert } from "../../../base/assert.ts";
import { MessageType } from "../../message.ts";
import { Found, MEMBERS, type World } from "./found.ts";
import { Ghosts } from "./ghost.ts";
import { messageText } from "./fingerprint.ts";
import { Input, Members, MESSAGE, type Outcome } from "./members.ts";

/** Limits of the world to explore. */
export interface Bounds {
  readonly terms: number;
  /**
   * Leaders take proposals and changes only while their log is shorter than this. What the core
   * appends by itself (a leader's first entry, the end of a joint configuration) is not limited.
   */
  readonly entries: number;
  /** Entries that clients propose. */
  readonly proposals: number;
  /** Membership changes, each through a joint configuration. */
  readonly changes: number;
  readonly crashes: number;
  /** Heartbeats that leaders send. */
  readonly beats: number;
  /** Messages in flight at a time. */
  readonly messages: number;
  /**
   * Maximum pending writes per disk while the member keeps taking input. With 0 the member waits
   * for each write, but may still crash after sending the messages that do not depend on it.
   */
  readonly writes: number;
  /** True: member 1 already leads in term 1, and its first entry is committed everywhere. */
  readonly isElected: boolean;
  /** Exploring ends after this many states; those with the fewest steps come first. */
  readonly statesMax: number;
}

/** The result of `explore`. */
export interface Exploration {
  /** Different states; those that an earlier one covers (see `Found`) are not counted. */
  readonly states: number;
  readonly steps: number;
  /** Different states of single members; the core itself computes each of them. */
  readonly memberStates: number;
  /** True when every state was visited, or one that covers it. */
  readonly isComplete: boolean;
  /** What went wrong, and the states on the way there; null when nothing did. */
  readonly violation: { readonly text: string; readonly trace: readonly string[] } | null;
}

/** Each kind of limited event has this many bits in `World.spent`. */
const EVENTS_MAX = 7;

/**
 * Visits every state of a small world, breadth first. Messages arrive in any order or get lost,
 * disks sync at any time, members crash, campaign and propose. The safety properties of Raft are
 * asserted in each state.
 */
export function explore(bounds: Bounds): Exploration {
  return new Explorer(bounds).run();
}

class Explorer {
  readonly #bounds: Bounds;
  readonly #members = new Members(MEMBERS);
  readonly #ghosts = new Ghosts(this.#members);
  readonly #found: Found;
  /** For each limited input, its bits in `World.spent`. */
  readonly #allowances: number[] = [];
  #steps = 0;
  #at = 0;

  constructor(bounds: Bounds) {
    this.#bounds = bounds;
    this.#found = new Found(bounds.messages, bounds.statesMax);
    const limits = [
      [Input.propose, bounds.proposals],
      [Input.change, bounds.changes],
      [Input.beat, bounds.beats],
      [Input.crash, bounds.crashes],
    ] as const;
    for (const [at, [input, limit]] of limits.entries()) {
      assert(limit <= EVENTS_MAX, "too many events of one kind");
      this.#allowances[input] = ((1 << limit) - 1) << (at * EVENTS_MAX);
    }
  }

  run(): Exploration {
    let violation = null;
    try {
      this.#add(this.#start());
      while (this.#at < this.#found.size && this.#found.size < this.#bounds.statesMax) {
        if (!this.#found.isCovered(this.#at)) this.#expand(this.#found.world(this.#at));
        this.#at += 1;
      }
    } catch (error) {
      // Failed assertions of the core are findings, too.
      if (!(error instanceof Error)) throw error;
      violation = { text: error.message, trace: this.#trace() };
    }
    return {
      states: this.#found.size,
      steps: this.#steps,
      memberStates: this.#members.stateCount,
      isComplete: this.#at === this.#found.size,
      violation,
    };
  }

  #start(): World {
    const members = Array.from({ length: MEMBERS }, (_, at) => this.#members.start(at));
    let ghost = this.#ghosts.start();
    if (!this.#bounds.isElected) return { members, ghost, spent: 0, network: [] };
    const inputs: [member: number, input: number][] = [[0, Input.campaign]];
    for (let next = inputs.shift(); next !== undefined; next = inputs.shift()) {
      const [member, input] = next;
      const { state, sent } = this.#synced(this.#members.after(members[member]!, input));
      members[member] = state;
      ghost = this.#ghosts.after(ghost, state);
      for (const message of sent) inputs.push([this.#receiver(message), MESSAGE + message]);
    }
    return { members, ghost, spent: 0, network: [] };
  }

  #receiver(message: number): number {
    return this.#members.messages.value(message).receiver;
  }

  /** The outcome after all writes have become durable. */
  #synced({ state, sent }: Outcome): Outcome {
    let at = state;
    let all = sent;
    while (this.#members.view(at).writes > 0) {
      const next = this.#members.after(at, Input.sync);
      at = next.state;
      all = [...all, ...next.sent];
    }
    return { state: at, sent: all };
  }

  #expand(world: World): void {
    const { members, ghost, spent, network } = world;
    for (let at = 0; at < network.length; at += 1) {
      const rest = { members, ghost, spent, network: network.toSpliced(at, 1) };
      this.#act(rest, this.#receiver(network[at]!), MESSAGE + network[at]!);
    }
    for (let member = 0; member < MEMBERS; member += 1) this.#expandMember(world, member);
  }

  #expandMember(world: World, member: number): void {
    const { term, isLeader, writes, log } = this.#members.view(world.members[member]!);
    if (writes > 0) this.#act(world, member, Input.sync);
    if (!isLeader && term < this.#bounds.terms) this.#act(world, member, Input.campaign);
    if (isLeader && log.length < this.#bounds.entries) {
      this.#actCounted(world, member, Input.propose);
      this.#actCounted(world, member, Input.change);
    }
    if (isLeader) this.#actCounted(world, member, Input.beat);
    this.#actCounted(world, member, Input.crash);
  }

  #actCounted({ members, ghost, spent, network }: World, member: number, input: number): void {
    const left = this.#allowances[input]! & ~spent;
    if (left === 0) return;
    const lowest = left & -left;
    this.#act({ members, ghost, spent: spent | lowest, network }, member, input);
  }

  #act(world: World, member: number, input: number): void {
    const { state, sent } = this.#members.after(world.members[member]!, input);
    const members = world.members.slice();
    members[member] = state;
    const ghost = this.#ghosts.after(world.ghost, state);
    this.#ghosts.check(ghost, members);
    const { spent } = world;
    const network = merge(world.network, sent);
    if (this.#members.view(state).writes <= this.#bounds.writes) {
      const alive = network.filter((message) => this.#isAlive(message, members));
      this.#addLosing({ members, ghost, spent, network: alive });
    } else if (this.#bounds.writes === 0) {
      const waiting = { members, ghost, spent, network };
      this.#act(waiting, member, Input.sync);
      this.#actCounted(waiting, member, Input.crash);
    }
  }

  /**
   * Messages are only lost when there are too many of them; then every choice is tried. A message
   * that is never delivered is as good as lost, so worlds that differ only in lost messages need
   * not be explored separately.
   */
  #addLosing(world: World, from = 0): void {
    const { members, ghost, spent, network } = world;
    if (network.length <= this.#bounds.messages) return this.#add(world);
    for (let at = from; at < network.length; at += 1) {
      this.#addLosing({ members, ghost, spent, network: network.toSpliced(at, 1) }, at);
    }
  }

  /**
   * False if the receiver is certain to ignore the message: its term is below the durable term, or
   * it responds to a role that the receiver has left.
   */
  #isAlive(message: number, members: readonly number[]): boolean {
    const { sender, content } = this.#members.messages.value(message);
    const { term, type, index } = content;
    const receiver = this.#members.view(members[this.#receiver(message)]!);
    if (term !== receiver.durableTerm) return term > receiver.durableTerm;
    if (type === MessageType.voteResp) return receiver.isCandidate;
    if (type === MessageType.heartbeatResp) return receiver.isLeader;
    // The leader already knows more about that log.
    if (type === MessageType.appResp) return index >= (receiver.matched[sender] ?? 0);
    return true;
  }

  #add(world: World): void {
    this.#steps += 1;
    this.#found.add(world, this.#at);
  }

  /** The states that lead to the one being expanded, as texts. */
  #trace(): readonly string[] {
    const trace: string[] = [];
    for (let at = this.#at; ; at = this.#found.parent(at)) {
      trace.unshift(this.#describe(this.#found.world(at)));
      if (at === 0) return trace;
    }
  }

  #describe({ members, network }: World): string {
    const views = members.map((state) => {
      const { term, isLeader, commit, log, durable, writes } = this.#members.view(state);
      const role = isLeader ? "leads" : "follows";
      return `${role} ${term}, log [${log}], disk [${durable}], commit ${commit}, ${writes} writes`;
    });
    const messages = network.map((message) =>
      messageText(this.#members.messages.value(message).content),
    );
    return [...views, ...messages].join("\n    ");
  }
}

function merge(network: readonly number[], sent: readonly number[]): readonly number[] {
  if (sent.length === 0) return network;
  const all = network.slice();
  for (const message of sent) {
    if (all.includes(message)) continue;
    let at = all.length;
    for (; at > 0 && all[at - 1]! > message; at -= 1) all[at] = all[at - 1]!;
    all[at] = message;
  }
  return all;
}
