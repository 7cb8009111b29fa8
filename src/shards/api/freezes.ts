// Freezes the groups of a request, and commits or aborts them together.

import * as pb from "../../proto/gen/shardpb.ts";
import type { Flow, Flows } from "./flows.ts";
import type { Sequencer } from "./sequencer.ts";
import { settled, type GroupClient } from "./group-client.ts";

export interface FreezesOptions {
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly sequencer: Sequencer;
  /** How long frozen groups wait for a further one, which may have no leader. */
  readonly patienceMs: number;
}

/** What a request adds to its commit. */
type Decision = Partial<Omit<pb.Commit, "parts" | "policy">>;

interface Freeze {
  readonly group: number;
  /** 0 until it holds. */
  slot: number;
  /** The group's last answer, once the freeze is over. */
  end: pb.Answer | null;
  isWanted: boolean;
}

/**
 * One attempt. Safety does not depend on it: the ledger accepts a commit only while all its
 * freezes hold. Call `release` in the end.
 */
export class Freezes {
  readonly #options: FreezesOptions;
  /** How many attempts came before. */
  readonly #tries: number;
  /** The policy before the groups were chosen. The commit is valid only under it. */
  readonly #policy: number;
  readonly #freezes: Freeze[] = [];
  #wake: () => void = () => {};

  constructor(options: FreezesOptions, tries: number) {
    this.#options = options;
    this.#tries = tries;
    this.#policy = options.sequencer.policy;
  }

  /**
   * Freezes `groups`, which ascend. If true, the local ledger has all their earlier writes.
   *
   * Requests for the same groups queue at the first one. The others are then asked all at once. If
   * one of them has to wait for another request, the later ones are given up and taken in order. So
   * a request waits only while it holds lower groups, and no cycle can form.
   */
  *take(groups: readonly number[], untilMs: number): Flow<boolean> {
    const { flows, sequencer, patienceMs } = this.#options;
    const freezes = this.#freezes;
    const isLost = (): boolean => freezes.some(({ end }) => end !== null);
    const isHeld = (): boolean => freezes.every(({ slot }) => slot > 0);
    while (freezes.length < groups.length) {
      const next = freezes.length === 1 ? groups.slice(1) : [groups[freezes.length]!];
      for (const group of next) this.#begin(group);
      const isOver = (): boolean => isLost() || isHeld();
      yield* this.#until(Math.min(untilMs, flows.nowMs + patienceMs), isOver);
      // A lone freeze holds nothing up, so it may wait behind many others.
      if (freezes.length === 1) yield* this.#until(untilMs, isOver);
      if (isLost() || !isHeld()) return false;
    }
    const { ledger } = sequencer;
    yield* sequencer.until(untilMs, () => {
      return this.#freezes.every(({ group, slot }) => ledger.count(group).resolved >= slot - 1);
    });
    return true;
  }

  /**
   * Proposes the commit. Returns the answers of the groups in order, once the local ledger has it
   * too, or null if it was aborted or has changed no group.
   * @throws Failure if the outcome is unknown.
   */
  *commit(
    commit: Decision,
    stepsOf: (group: number) => pb.Step[],
    untilMs: number,
  ): Flow<pb.Answer[] | null> {
    const { sequencer } = this.#options;
    const freezes = this.#freezes;
    const record = this.#recordOf(commit, stepsOf);
    if (record === undefined) return null;
    // If the record is lost, the groups abort the freezes after a while.
    sequencer.propose(record);
    const isAborted = (): boolean =>
      freezes.some(({ end }) => end?.status === pb.AnswerStatus.DECLINED);
    yield* this.#until(untilMs, () => isAborted() || freezes.every(({ end }) => end !== null));
    if (isAborted()) return null;
    const answers = freezes.map(({ end }) => settled(end, "replyTooLarge"));
    const [{ group, slot }] = freezes as [Freeze];
    yield* sequencer.until(untilMs, () => sequencer.ledger.count(group).resolved >= slot);
    return answers;
  }

  /** Proposes a commit without steps, and waits for it. Only the ledger shows its outcome. */
  *decide(commit: Decision, untilMs: number): Flow<void> {
    const record = this.#recordOf(commit, () => []);
    if (record !== undefined) yield* this.#options.sequencer.record(record, untilMs);
  }

  /** Aborts the freezes that hold, and the others as soon as they do. */
  release(): void {
    this.#giveUp(this.#freezes.splice(0));
  }

  /** Undefined if the policy has changed: the caller has checked the request under the new one. */
  #recordOf(commit: Decision, stepsOf: (group: number) => pb.Step[]): pb.RecordRecord {
    const policy = this.#policy;
    if (policy !== this.#options.sequencer.policy) return undefined;
    const parts = this.#freezes.map(({ group, slot }) => ({ group, slot, steps: stepsOf(group) }));
    return { case: "commit", value: { ...pb.createCommit(), ...commit, parts, policy } };
  }

  #begin(group: number): void {
    const freezes = this.#freezes;
    const freeze: Freeze = { group, slot: 0, end: null, isWanted: true };
    const count = freezes.push(freeze);
    this.#options.client.freeze(group, this.#tries, (answer) => {
      if (answer.status === pb.AnswerStatus.FROZEN) freeze.slot = answer.slot;
      else if (answer.status !== pb.AnswerStatus.QUEUED) freeze.end = answer;
      else if (freeze.isWanted && freeze.slot === 0) this.#giveUp(freezes.splice(count));
      if (freeze.isWanted) this.#wake();
      else this.#giveUp([freeze]);
    });
  }

  #giveUp(freezes: readonly Freeze[]): void {
    for (const freeze of freezes) freeze.isWanted = false;
    const { ledger } = this.#options.sequencer;
    const held = freezes.filter((it) => it.slot > ledger.count(it.group).resolved && !it.end);
    const parts = held.map(({ group, slot }) => ({ group, slot, steps: [] }));
    if (parts.length > 0) this.#options.sequencer.propose({ case: "abort", value: { parts } });
  }

  *#until(untilMs: number, holds: () => boolean): Flow<void> {
    yield* this.#options.flows.wait(untilMs, (done) => {
      this.#wake = () => {
        if (holds()) done(null);
      };
      this.#wake();
    });
  }
}
