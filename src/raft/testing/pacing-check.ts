import { assert } from "../../base/assert.ts";
import { type Message, MessageType } from "../message.ts";
import type { RawNode } from "../raw-node.ts";

/** What a leader has sent to one peer in its term. */
interface Sent {
  /** The last entry of the latest append that had entries. */
  index: number;
  /** True if something since the last repetition has shown that the peer lacks sent entries. */
  hasCause: boolean;
  /** Whether the peer's log matched at this tick's repetition; null if there was none. */
  matchedAtRepetition: boolean | null;
}

/**
 * Asserts what `RaftConfig.pacesRepetitions` promises, from the inputs and messages of a node. A
 * leader repeats entries only after a rejection, a reported loss or a snapshot. It does so once in
 * a tick, and once more when it has first found where the peer's log matches.
 */
export class PacingCheck {
  readonly #onRepetition: () => void;
  #node!: RawNode;
  readonly #sent = new Map<bigint, Sent>();
  #term = 0;

  constructor(onRepetition: () => void) {
    this.#onRepetition = onRepetition;
  }

  /**
   * Observes `node` from now on, and forgets any earlier node. It wraps the node's methods, because
   * a Ready does not tell in which tick a message was made.
   */
  observe(node: RawNode): void {
    this.#node = node;
    this.#sent.clear();
    const { core } = node;
    core.send = observed(core.send.bind(core), (message) => this.#sends(message));
    node.step = observed(node.step.bind(node), ({ type, reject, from }) => {
      if (type === MessageType.appResp && reject) this.#noteCause(from);
    });
    const noteCause = (peer: bigint): void => this.#noteCause(peer);
    node.reportUnreachable = observed(node.reportUnreachable.bind(node), noteCause);
    node.reportSnapshotStarted = observed(node.reportSnapshotStarted.bind(node), (peer, _index) =>
      noteCause(peer),
    );
    node.tick = observed(node.tick.bind(node), () => this.ticked());
    node.tickWithoutCampaign = observed(node.tickWithoutCampaign.bind(node), () => this.ticked());
  }

  /** Notes that time has passed. The node's own ticks are noted without this call. */
  ticked(): void {
    for (const sent of this.#sent.values()) sent.matchedAtRepetition = null;
  }

  /** What this check remembers about `peer` in the node's present term, as a text. */
  describe(peer: bigint): string {
    const { index, hasCause, matchedAtRepetition } = this.#sentTo(peer);
    return `${index}/${hasCause}/${matchedAtRepetition}`;
  }

  #noteCause(peer: bigint): void {
    this.#sentTo(peer).hasCause = true;
  }

  #sends({ type, to, index, entries }: Message): void {
    if (type === MessageType.snap) this.#noteCause(to);
    if (type !== MessageType.app || entries.length === 0) return;
    const sent = this.#sentTo(to);
    if (index < sent.index) {
      const what = `pacing: entry ${index + 1} is repeated to ${to}`;
      const hasMatched = this.#node.core.tracker.progress(to)!.match > 0;
      assert(sent.hasCause, `${what} without a cause`);
      assert(sent.matchedAtRepetition !== hasMatched, `${what} without a pause`);
      sent.hasCause = false;
      sent.matchedAtRepetition = hasMatched;
      this.#onRepetition();
    }
    sent.index = index + entries.length;
  }

  #sentTo(peer: bigint): Sent {
    const { term } = this.#node.core;
    if (term !== this.#term) this.#sent.clear();
    this.#term = term;
    const sent = this.#sent.get(peer) ?? { index: 0, hasCause: false, matchedAtRepetition: null };
    this.#sent.set(peer, sent);
    return sent;
  }
}

/** Returns a function that shows its arguments to `observer`, and then calls `method`. */
function observed<Args extends unknown[], Result>(
  method: (...args: Args) => Result,
  observer: (...args: NoInfer<Args>) => void,
): (...args: Args) => Result {
  return (...args) => {
    observer(...args);
    return method(...args);
  };
}
