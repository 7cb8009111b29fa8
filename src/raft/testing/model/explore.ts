import { assert } from "../../../base/assert.ts";
import { RAFT_VARIANTS, type RaftVariant } from "../../../consensus/raft-variants.ts";
import { MessageType } from "../../message.ts";
import { Found, VOTERS, type World } from "./found.ts";
import { Ghosts } from "./ghost.ts";
import { messageText } from "./fingerprint.ts";
import { type Happening, Input, Members, MESSAGE, type Outcome } from "./members.ts";

/** Limits of the world to explore. */
export interface Bounds {
  /** The server's options with which the members run; null for the defaults of etcd's library. */
  readonly variant: RaftVariant | null;
  /** True if the world has a learner, which is member 4. */
  readonly hasLearner: boolean;
  /** The members, from 1 on, that may campaign. */
  readonly candidates: readonly number[];
  /** The members, from 1 on, at which reads begin. */
  readonly readers: readonly number[];
  /** The members, from 1 on, that `writes` holds for. The others wait for each write. */
  readonly slowDisks: readonly number[];
  /** What must happen somewhere in the world, so that it does not pass without testing it. */
  readonly shows: readonly Happening[];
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
  /** Linearizable reads. */
  readonly reads: number;
  /** Reports to a leader that its messages are lost. */
  readonly losses: number;
  /** Checks of the quorum that a leader fails. */
  readonly stepDowns: number;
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
  /** The part of `Bounds.shows` that has not happened. */
  readonly missing: readonly Happening[];
  /** What went wrong, and the states on the way there; null when nothing did. */
  readonly violation: { readonly text: string; readonly trace: readonly string[] } | null;
}

/** Each limited event has one of the bits of `World.spent`. */
const EVENTS_MAX = 30;

/**
 * Visits every state of a small world, breadth first. Messages arrive in any order or get lost,
 * disks sync at any time, members crash, campaign and propose. The safety properties of Raft are
 * asserted in each state.
 */
export function explore(bounds: Bounds): Exploration {
  return new Explorer(bounds).run();
}

/** True if the whole world is safe, and has shown all that it is meant to test. */
export function isVerified({ violation, isComplete, missing }: Exploration): boolean {
  return violation === null && isComplete && missing.length === 0;
}

class Explorer {
  readonly #bounds: Bounds;
  readonly #members: Members;
  readonly #ghosts: Ghosts;
  readonly #memberCount: number;
  readonly #shown = new Set<Happening>();
  readonly #found: Found;
  /** For each limited input, its bits in `World.spent`. */
  readonly #allowances: number[] = [];
  #steps = 0;
  #at = 0;

  constructor(bounds: Bounds) {
    this.#bounds = bounds;
    this.#memberCount = bounds.hasLearner ? VOTERS + 1 : VOTERS;
    const switches = bounds.variant === null ? {} : RAFT_VARIANTS[bounds.variant];
    this.#members = new Members(this.#memberCount, switches);
    this.#ghosts = new Ghosts(this.#members);
    this.#found = new Found(bounds.messages, bounds.statesMax);
    const limits = [
      [Input.propose, bounds.proposals],
      [Input.change, bounds.changes],
      [Input.beat, bounds.beats],
      [Input.crash, bounds.crashes],
      [Input.read, bounds.reads],
      [Input.loss, bounds.losses],
      [Input.stepDown, bounds.stepDowns],
    ] as const;
    let events = 0;
    for (const [input, limit] of limits) {
      this.#allowances[input] = ((1 << limit) - 1) << events;
      events += limit;
    }
    assert(events <= EVENTS_MAX, "too many events");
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
      missing: this.#bounds.shows.filter((happening) => !this.#shown.has(happening)),
      violation,
    };
  }

  #start(): World {
    const members = Array.from({ length: this.#memberCount }, (_, at) => this.#members.start(at));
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
  #synced({ state, sent }: Outcome): Pick<Outcome, "state" | "sent"> {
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
    for (let member = 0; member < members.length; member += 1) this.#expandMember(world, member);
  }

  #expandMember(world: World, member: number): void {
    const { terms, entries, candidates, readers } = this.#bounds;
    const { term, isLeader, writes, log, needsRound } = this.#members.view(world.members[member]!);
    if (writes > 0) this.#act(world, member, Input.sync);
    if (needsRound) this.#act(world, member, Input.round);
    if (!isLeader && term < terms && candidates.includes(member + 1)) {
      this.#act(world, member, Input.campaign);
    }
    if (isLeader && log.length < entries) {
      this.#actCounted(world, member, Input.propose);
      this.#actCounted(world, member, Input.change);
    }
    if (isLeader) {
      this.#actCounted(world, member, Input.beat);
      this.#actCounted(world, member, Input.loss);
      this.#actCounted(world, member, Input.stepDown);
    }
    if (readers.includes(member + 1)) this.#actCounted(world, member, Input.read);
    this.#actCounted(world, member, Input.crash);
  }

  #actCounted({ members, ghost, spent, network }: World, member: number, kind: number): void {
    const left = this.#allowances[kind]! & ~spent;
    if (left === 0) return;
    const lowest = left & -left;
    const input = kind === Input.read ? kind + this.#ghosts.commitIndex(ghost) : kind;
    this.#act({ members, ghost, spent: spent | lowest, network }, member, input);
  }

  #act(world: World, member: number, input: number): void {
    const { state, sent, shown } = this.#members.after(world.members[member]!, input);
    const members = world.members.slice();
    members[member] = state;
    const ghost = this.#ghosts.after(world.ghost, state);
    this.#ghosts.check(ghost, members);
    const { spent } = world;
    const network = merge(world.network, sent);
    const writesMax = this.#bounds.slowDisks.includes(member + 1) ? this.#bounds.writes : 0;
    const { writes } = this.#members.view(state);
    if (writes > writesMax && writesMax > 0) return;
    for (const happening of shown) this.#shown.add(happening);
    if (writes <= writesMax) {
      const alive = network.filter((message) => this.#isAlive(message, members));
      this.#addLosing({ members, ghost, spent, network: alive });
    } else {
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
   * False if the message can have no effect any more: the receiver ignores its earlier term, or it
   * responds to a role that the receiver has left.
   */
  #isAlive(message: number, members: readonly number[]): boolean {
    const { sender, content } = this.#members.messages.value(message);
    const { term, type, index } = content;
    const receiver = this.#members.view(members[this.#receiver(message)]!);
    const { terms, variant } = this.#bounds;
    // A forwarded request has no term.
    if (term === 0) return true;
    // A member in the last term is never a pre-candidate again.
    if (type === MessageType.preVote)
      return this.#members.view(members[sender]!).durableTerm < terms;
    if (type === MessageType.preVoteResp && receiver.durableTerm >= terms) return false;
    // With the server's options, a member tells a leader of an earlier term about its own term.
    if (variant !== null && (type === MessageType.app || type === MessageType.heartbeat))
      return true;
    if (term !== receiver.durableTerm) return term > receiver.durableTerm;
    if (type === MessageType.voteResp) return receiver.isCandidate;
    if (type === MessageType.heartbeatResp) return receiver.isLeader;
    if (type !== MessageType.appResp) return true;
    // The leader may already know more about that log. A candidate may still become the leader.
    return receiver.isCandidate || index >= (receiver.matched[sender] ?? 0);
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
