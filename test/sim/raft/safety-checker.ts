import type { Raft } from "../../../src/raft/core/raft.ts";
import { entersJoint, leavesJoint } from "../../../src/raft/conf-change.ts";
import { decodeConfChange } from "../../../src/raft/conf-change-codec.ts";
import { TERM_UNKNOWN } from "../../../src/raft/log/storage.ts";
import { describeConfig, type TrackerConfig } from "../../../src/raft/tracker/config.ts";
import { type Entry, EntryType, StateType, UNLIMITED } from "../../../src/raft/types.ts";
import type { Acknowledged } from "./history.ts";
import type { JointConfig } from "../../../src/raft/quorum/joint.ts";
import { hostOf, type Member } from "./member.ts";
import { decodeCommand, hashEntry, keyOf } from "./registers.ts";
import type { Tally } from "../seeds/tally.ts";
import { Violation } from "../seeds/violation.ts";

/** Upper limit for terms, so that an index and a term can be combined to one number. */
const TERMS = 2 ** 20;

/** The state of a member when it was last looked at. */
interface View {
  readonly member: Member;
  ledTerm: number;
  commit: number;
  applied: number;
  restored: number;
  /** The voters at that time. */
  voters: JointConfig;
  config: TrackerConfig | null;
  configText: string;
  /** Index of the last change of membership in its log. */
  lastChange: number;
  lastIndex: number;
  lastTerm: number;
  /** The term of each entry in its log, by index. Those of compacted entries are kept. */
  readonly terms: number[];
}

/**
 * Checks the safety properties of the Raft paper (figure 3) between any two steps of the world. It
 * can look at all members at the same time, which no member can.
 */
export class SafetyChecker {
  readonly #tally: Tally;
  readonly #views = new Map<string, View>();
  readonly #leaders = new Map<number, string>();
  /** For each index and term, a hash of the entry's data and the term before it. */
  readonly #entries = new Map<number, number>();
  /**
   * For each committed entry, by index: its term, the hash of all entries up to it, and the term in
   * which it was committed.
   */
  readonly #terms: number[] = [0, 1];
  readonly #hashes: number[] = [0, 0];
  readonly #committedIn: number[] = [0, 0];
  /** The command at each index, as `keyOf`; 0 for other entries. */
  readonly #commands: number[] = [0, 0];
  /**
   * The membership after each applied index, as text; empty where no member was seen at that index.
   */
  readonly #configs: string[] = [];

  constructor(tally: Tally) {
    this.#tally = tally;
  }

  /** The last index that any member has committed. */
  get committed(): number {
    return this.#terms.length - 1;
  }

  /** Looks at a member after a change. @throws Violation when a property does not hold. */
  look(name: string, member: Member): void {
    let view = this.#views.get(name);
    if (view === undefined || view.member !== member) {
      checkStart(name, member.node.core);
      view = newView(member);
      this.#views.set(name, view);
    }
    const { core } = member.node;
    const { log } = core;
    const lastIndex = log.lastIndex();
    const lastTerm = log.lastTerm();
    if (lastIndex !== view.lastIndex || lastTerm !== view.lastTerm) {
      // Entries may only be dropped when others take their place.
      if (lastIndex < view.lastIndex && view.terms[lastIndex] === lastTerm) {
        throw new Violation("answer", `${name} lost its log behind ${lastTerm}/${lastIndex}`);
      }
      view.lastIndex = lastIndex;
      view.lastTerm = lastTerm;
      this.#logChanged(name, core, view);
    }
    checkStable(name, core, view);
    if (core.state === StateType.leader && core.term !== view.ledTerm) {
      view.ledTerm = core.term;
      this.#elected(name, core, view);
    }
    if (log.committed !== view.commit) this.#committedMore(name, core, view);
    if (member.registers.applied !== view.applied) this.#appliedMore(name, member, view);
    view.voters = core.tracker.config.voters;
  }

  /** To be called when a machine crashes; its last state does not count any more. */
  forget(name: string): void {
    this.#views.delete(name);
  }

  /** Checks that the log has all acknowledged commands at the right index. @throws Violation */
  checkAcknowledged(commands: readonly Acknowledged[]): void {
    for (const { client, number, revision } of commands) {
      const key = keyOf({ client, number });
      if (this.#commands[revision] === key) continue;
      const found = this.#commands[revision] ?? "nothing";
      const what = `command ${key} was acknowledged at ${revision}`;
      throw new Violation("answer", `${what}, where ${found} is`);
    }
  }

  /**
   * Log matching: when two logs have an entry with the same index and term, all entries up to it
   * are equal.
   */
  #logChanged(name: string, core: Raft, view: View): void {
    const { log } = core;
    const { terms } = view;
    const first = log.firstIndex();
    if (terms.length > view.lastIndex + 1) terms.length = view.lastIndex + 1;
    let from = view.lastIndex + 1;
    while (from > first && terms[from - 1] !== log.term(from - 1)) from -= 1;
    if (from <= Math.min(view.commit, view.lastIndex)) {
      throw new Violation("answer", `${name} replaced ${from}, and had committed ${view.commit}`);
    }
    if (from > view.lastIndex) return;
    const entries = log.slice(from, view.lastIndex + 1, UNLIMITED);
    if (entries === null) return;
    this.#checkChanges(name, core, view, entries);
    let before = log.term(from - 1);
    for (const entry of entries) {
      const { index, term } = entry;
      while (terms.length <= index) terms.push(0);
      terms[index] = term;
      const key = index * TERMS + term;
      const known = this.#entries.get(key);
      // The term before the first entry may be unknown after a compaction.
      const found = before === TERM_UNKNOWN ? known : hashEntry(before, entry);
      before = term;
      if (found === undefined) continue;
      if (known === undefined) this.#entries.set(key, found);
      else if (known !== found) {
        throw new Violation("answer", `log matching: ${name} has another entry ${term}/${index}`);
      }
    }
  }

  /** A leader must not propose a change of membership before it has applied the last one. */
  #checkChanges(name: string, core: Raft, view: View, entries: readonly Entry[]): void {
    view.lastChange = Math.min(view.lastChange, entries[0]!.index - 1);
    for (const { type, term, index } of entries) {
      if (type === EntryType.normal) continue;
      const isOwn = core.state === StateType.leader && term === core.term;
      if (isOwn && view.lastChange > core.log.applied) {
        const both = `${view.lastChange} and ${index}`;
        throw new Violation("answer", `${name} has two changes in flight, at ${both}`);
      }
      view.lastChange = index;
    }
  }

  /**
   * True when a majority in both halves says yes. Members that are down count as yes, since nothing
   * is known about them.
   */
  #isQuorum({ incoming, outgoing }: JointConfig, saysYes: (member: Member) => boolean): boolean {
    return this.#isMajority(incoming.ids, saysYes) && this.#isMajority(outgoing.ids, saysYes);
  }

  #isMajority(ids: readonly bigint[], saysYes: (member: Member) => boolean): boolean {
    let yes = 0;
    for (const id of ids) {
      const view = this.#views.get(hostOf(id));
      if (view === undefined || saysYes(view.member)) yes += 1;
    }
    return ids.length === 0 || yes * 2 > ids.length;
  }

  /**
   * True for a quorum of the current or the last known voters, as the configuration may have
   * changed in this step.
   */
  #hasQuorum(core: Raft, view: View, saysYes: (member: Member) => boolean): boolean {
    const now = core.tracker.config.voters;
    return this.#isQuorum(now, saysYes) || this.#isQuorum(view.voters, saysYes);
  }

  #elected(name: string, core: Raft, view: View): void {
    const { term } = core;
    const other = this.#leaders.get(term);
    if (other !== undefined && other !== name) {
      throw new Violation("answer", `election safety: ${other} and ${name} lead term ${term}`);
    }
    if (other === undefined) this.#tally.count("leader changes");
    const isVoter = ({ durableState }: Member): boolean =>
      durableState.term > term || (durableState.term === term && durableState.vote === core.id);
    if (!this.#hasQuorum(core, view, isVoter)) {
      throw new Violation("answer", `election: ${name} leads term ${term} without a majority`);
    }
    this.#leaders.set(term, name);
    if (core.log.hasUnappliedConfChange()) {
      const by = "by a group that it knows to be another one now";
      throw new Violation("answer", `election: ${name} leads term ${term} ${by}`);
    }
    let last = this.committed;
    while (this.#committedIn[last]! >= term) last -= 1;
    this.#checkComplete(name, core, last);
  }

  /**
   * Leader completeness: a leader has the committed entry at `index`. With log matching, this holds
   * for all entries before it.
   */
  #checkComplete(name: string, { term, log }: Raft, index: number): void {
    if (index < log.firstIndex() - 1 || log.term(index) === this.#terms[index]) return;
    const lacks = `${this.#terms[index]}/${index}`;
    throw new Violation(
      "answer",
      `leader completeness: ${name}, leader of ${term}, lacks ${lacks}`,
    );
  }

  #committedMore(name: string, core: Raft, view: View): void {
    const { log } = core;
    if (log.committed < view.commit) {
      const back = `from ${view.commit} to ${log.committed}`;
      throw new Violation("answer", `the commit index of ${name} went back ${back}`);
    }
    const from = Math.max(view.commit + 1, log.firstIndex());
    view.commit = log.committed;
    const known = Math.min(log.committed, this.committed);
    for (let index = from; index <= known; index += 1) {
      if (log.term(index) === this.#terms[index]) continue;
      const committed = `${log.term(index)}/${index}, others ${this.#terms[index]}/${index}`;
      throw new Violation("answer", `state machine safety: ${name} committed ${committed}`);
    }
    if (known === log.committed) return;
    const entries = log.slice(known + 1, log.committed + 1, UNLIMITED);
    if (entries === null) throw new Error(`${name} compacted what nobody saw`);
    for (const entry of entries) this.#commit(entry, core.term);
    this.#checkSafe(name, core, view, entries.at(-1)!);
    for (const [other, { member, ledTerm }] of this.#views) {
      const leader = member.node.core;
      if (leader.state !== StateType.leader || ledTerm <= core.term) continue;
      this.#checkComplete(other, leader, log.committed);
    }
  }

  /**
   * Checks that a committed entry survives all crashes: a majority has it on disk, and a member
   * without it could not win an election with the present state of the disks.
   */
  #checkSafe(name: string, core: Raft, view: View, { index, term }: Entry): void {
    const hasIt = (member: Member): boolean => member.isDurable(index, term);
    if (!this.#hasQuorum(core, view, hasIt)) {
      throw new Violation("answer", `${name} committed ${term}/${index} on too few disks`);
    }
    const now = core.tracker.config.voters;
    for (const id of core.tracker.voterIds) {
      const other = this.#views.get(hostOf(id))?.member;
      if (other === undefined || hasIt(other)) continue;
      const votes = (member: Member): boolean => member.wouldElect(other);
      if (!this.#isQuorum(now, votes) || !this.#isQuorum(view.voters, votes)) continue;
      const what = `${name} committed ${term}/${index}`;
      throw new Violation("answer", `${what}, which ${hostOf(id)} lacks, and could be elected`);
    }
  }

  #commit(entry: Entry, committedIn: number): void {
    const last = this.committed;
    this.#terms.push(entry.term);
    this.#hashes.push(hashEntry(this.#hashes[last]!, entry));
    this.#committedIn.push(Math.max(committedIn, this.#committedIn[last]!));
    const isCommand = entry.type === EntryType.normal && entry.data.length > 0;
    this.#commands.push(isCommand ? keyOf(decodeCommand(entry.data)) : 0);
    if (entry.type !== EntryType.normal) this.#countChange(entry);
  }

  #countChange(entry: Entry): void {
    const change = decodeConfChange(entry);
    if (leavesJoint(change)) this.#tally.count("joint left");
    else if (entersJoint(change)) this.#tally.count("joint entered");
    else
      this.#tally.count(["added", "removed", "updated", "learner added"][change.changes[0]!.type]!);
  }

  /**
   * Checks that all entries were applied once and in order, by comparing the hash over them with
   * that of the log.
   */
  #appliedMore(name: string, member: Member, view: View): void {
    const { node, registers, restoredIndex } = member;
    if (member.isAheadOfDisk) this.#tally.count("applied ahead of the disk");
    view.applied = registers.applied;
    if (restoredIndex !== view.restored) this.#tally.count("snapshots restored");
    view.restored = restoredIndex;
    if (registers.hash !== this.#hashes[registers.applied]) {
      throw new Violation("answer", `${name} applied something else up to ${registers.applied}`);
    }
    // The core adopts the membership of a received snapshot before the state is restored, so it is
    // not compared until then.
    if (node.core.log.unstable.snapshot === null) this.#checkConfig(name, node.core, view);
  }

  /** Members that have applied the same entries must have the same membership. */
  #checkConfig(name: string, { tracker }: Raft, view: View): void {
    if (tracker.config !== view.config) {
      view.config = tracker.config;
      view.configText = describeConfig(tracker.config);
    }
    while (this.#configs.length <= view.applied) this.#configs.push("");
    const known = this.#configs[view.applied]!;
    this.#configs[view.applied] = view.configText;
    if (known === "" || known === view.configText) return;
    const both = `${view.configText} at ${view.applied}, others ${known}`;
    throw new Violation("answer", `membership: ${name} has ${both}`);
  }
}

/**
 * Checks the entry at the boundary between disk and memory: the disk must have what was in memory
 * before.
 */
function checkStable(name: string, { log }: Raft, { terms }: View): void {
  const index = log.unstable.offset - 1;
  if (index < log.firstIndex() || log.term(index) === terms[index]) return;
  const what = `the disk of ${name} has ${log.term(index)}/${index}`;
  throw new Violation("answer", `${what}, where its log had ${terms[index]}/${index}`);
}

/** A member that starts two configurations behind its log could be elected beside the leader. */
function checkStart(name: string, { log }: Raft): void {
  const open = log.entriesFrom(log.committed + 1, UNLIMITED)!;
  const changes = open.filter(({ type }) => type !== EntryType.normal).map(({ index }) => index);
  if (changes.length < 2) return;
  throw new Violation("answer", `${name} starts with the changes ${changes} not committed`);
}

function newView(member: Member): View {
  return {
    member,
    ledTerm: 0,
    commit: 0,
    applied: 0,
    restored: member.restoredIndex,
    voters: member.node.core.tracker.config.voters,
    config: null,
    configText: "",
    lastChange: 0,
    lastIndex: 0,
    lastTerm: 0,
    terms: [],
  };
}
