// Freezes the shards of a request, and commits or aborts them together.

import * as pb from "../../proto/gen/shardpb.ts";
import type { Flow, Flows } from "./flows.ts";
import type { Sequencer } from "./sequencer.ts";
import { settled, type ShardClient } from "./shard-client.ts";

/** Up to this many shards are always frozen in order, which wastes no freeze under contention. */
const ORDERED_SHARDS_MAX = 4;

export interface FreezesOptions {
  readonly flows: Flows;
  readonly client: ShardClient;
  readonly sequencer: Sequencer;
  /** How long frozen shards wait for a further one, which may have no leader. */
  readonly patienceMs: number;
}

interface Freeze {
  readonly shard: number;
  /** 0 until it holds. */
  slot: number;
  /** The shard's last answer, once the freeze is over. */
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
  /** The policy before the shards were chosen. The commit is valid only under it. */
  readonly #policy: number;
  readonly #freezes: Freeze[] = [];
  #wake: () => void = () => {};

  constructor(options: FreezesOptions, tries: number) {
    this.#options = options;
    this.#tries = tries;
    this.#policy = options.sequencer.policy;
  }

  /**
   * Freezes `shards`, which ascend. If true, the local ledger has all their earlier writes.
   *
   * Many are first asked all at once. If one has to wait for another request, the later ones are
   * given up and taken in order. So a request waits only while it holds lower shards, and no cycle
   * can form.
   */
  *take(shards: readonly number[], untilMs: number): Flow<boolean> {
    const { flows, sequencer, patienceMs } = this.#options;
    const freezes = this.#freezes;
    const isLost = (): boolean => freezes.some(({ end }) => end !== null);
    const isHeld = (): boolean => freezes.every(({ slot }) => slot > 0);
    while (freezes.length < shards.length) {
      const isAtOnce = freezes.length === 0 && shards.length > ORDERED_SHARDS_MAX;
      for (const shard of isAtOnce ? shards : [shards[freezes.length]!]) this.#begin(shard);
      const isOver = (): boolean => isLost() || isHeld();
      yield* this.#until(Math.min(untilMs, flows.nowMs + patienceMs), isOver);
      // A lone freeze holds nothing up, so it may wait behind many others.
      if (freezes.length === 1) yield* this.#until(untilMs, isOver);
      if (isLost() || !isHeld()) return false;
    }
    const { ledger } = sequencer;
    yield* sequencer.until(untilMs, () => {
      return this.#freezes.every(({ shard, slot }) => ledger.count(shard).resolved >= slot - 1);
    });
    return true;
  }

  /**
   * Proposes the commit. Returns the answers of the shards in order, once the local ledger has it
   * too, or null if it was aborted or has changed no shard.
   * @throws Failure if the outcome is unknown.
   */
  *commit(
    commit: Partial<Omit<pb.Commit, "parts" | "policy">>,
    stepsOf: (shard: number) => pb.Step[],
    untilMs: number,
  ): Flow<pb.Answer[] | null> {
    const { sequencer } = this.#options;
    const [freezes, policy] = [this.#freezes, this.#policy];
    // The caller has checked the request under the present one.
    if (policy !== sequencer.policy) return null;
    const parts = freezes.map(({ shard, slot }) => ({ shard, slot, steps: stepsOf(shard) }));
    // If the record is lost, the shards abort the freezes after a while.
    sequencer.propose({
      case: "commit",
      value: { ...pb.createCommit(), ...commit, parts, policy },
    });
    const isAborted = (): boolean =>
      freezes.some(({ end }) => end?.status === pb.AnswerStatus.DECLINED);
    yield* this.#until(untilMs, () => isAborted() || freezes.every(({ end }) => end !== null));
    if (isAborted()) return null;
    const answers = freezes.map(({ end }) => settled(end));
    const [{ shard, slot }] = freezes as [Freeze];
    yield* sequencer.until(untilMs, () => sequencer.ledger.count(shard).resolved >= slot);
    return answers;
  }

  /** Aborts the freezes that hold, and the others as soon as they do. */
  release(): void {
    this.#giveUp(this.#freezes.splice(0));
  }

  #begin(shard: number): void {
    const freezes = this.#freezes;
    const freeze: Freeze = { shard, slot: 0, end: null, isWanted: true };
    const count = freezes.push(freeze);
    this.#options.client.propose(shard, { case: "freeze", value: {} }, this.#tries, (answer) => {
      if (answer.status === pb.AnswerStatus.FROZEN) freeze.slot = answer.slot;
      else if (answer.status !== pb.AnswerStatus.QUEUED) freeze.end = answer;
      else if (freeze.isWanted && freeze.slot === 0) this.#giveUp(freezes.splice(count));
      if (freeze.isWanted) this.#wake();
      else this.#giveUp([freeze]);
    });
  }

  #giveUp(freezes: readonly Freeze[]): void {
    for (const freeze of freezes) freeze.isWanted = false;
    const held = freezes.filter(({ slot, end }) => slot > 0 && end === null);
    const parts = held.map(({ shard, slot }) => ({ shard, slot, steps: [] }));
    if (parts.length > 0) this.#options.sequencer.propose({ case: "abort", value: { parts } });
  }

  *#until(untilMs: number, holds: () => boolean): Flow<void> {
    yield* this.#options.flows.wait(untilMs, (done) => {
      this.#wake = () => void (holds() && done(null));
      this.#wake();
    });
  }
}
