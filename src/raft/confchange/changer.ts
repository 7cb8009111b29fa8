import { type ConfChangeSingle, ConfChangeType } from "../conf-change.ts";
import type { TrackerConfig } from "../tracker/config.ts";
import type { ProgressMap } from "../tracker/tracker.ts";
import { type ChangeBase, ConfigDraft } from "./draft.ts";
import { findViolation } from "./invariants.ts";

/** A new configuration with the progress of its members. */
export interface Changed {
  readonly config: TrackerConfig;
  readonly progress: ProgressMap;
}

/** The new configuration, or etcd's error text if the change is not allowed. */
export type ChangeOutcome = Changed | { readonly error: string };

/** Computes new configurations without modifying the base. The caller decides whether to switch. */
export class Changer {
  readonly #base: ChangeBase;

  constructor(base: ChangeBase) {
    this.#base = base;
  }

  /**
   * Adds or removes at most one voter, and any number of learners. Not allowed in a joint
   * configuration.
   */
  simple(changes: readonly ConfChangeSingle[]): ChangeOutcome {
    return this.#change((draft) => {
      if (draft.isJoint) return "can't apply simple config change in joint config";
      const error = applyChanges(draft, changes);
      if (error !== undefined) return error;
      const before = new Set(this.#base.config.voters.incoming.ids);
      return countChanged(draft.incoming, before) > 1
        ? "more than one voter changed without entering joint config"
        : undefined;
    });
  }

  /**
   * Makes any changes through a joint configuration: the current voters become its outgoing half,
   * the new ones its incoming half.
   */
  enterJoint(autoLeave: boolean, changes: readonly ConfChangeSingle[]): ChangeOutcome {
    return this.#change((draft) => {
      if (draft.isJoint) return "config is already joint";
      if (draft.incoming.size === 0) return "can't make a zero-voter config joint";
      draft.outgoing = new Set(draft.incoming);
      draft.autoLeave = autoLeave;
      return applyChanges(draft, changes);
    });
  }

  /** Ends the joint configuration: the incoming voters now decide alone. */
  leaveJoint(): ChangeOutcome {
    return this.#change((draft) => {
      if (!draft.isJoint) return "can't leave a non-joint config";
      draft.leaveJoint();
      return undefined;
    });
  }

  #change(change: (draft: ConfigDraft) => string | undefined): ChangeOutcome {
    const draft = new ConfigDraft(this.#base);
    const error = findViolation(draft) ?? change(draft) ?? findViolation(draft);
    if (error !== undefined) return { error };
    return { config: draft.toConfig(), progress: draft.progress };
  }
}

/** Applies changes to the incoming half and the learners. Returns what is wrong, or undefined. */
function applyChanges(
  draft: ConfigDraft,
  changes: readonly ConfChangeSingle[],
): string | undefined {
  for (const { type, nodeId } of changes) {
    // An application that refuses a change sets its node id to zero.
    if (nodeId === 0n) continue;
    switch (type) {
      case ConfChangeType.addNode:
        draft.makeVoter(nodeId);
        break;
      case ConfChangeType.addLearnerNode:
        draft.makeLearner(nodeId);
        break;
      case ConfChangeType.removeNode:
        draft.remove(nodeId);
        break;
      case ConfChangeType.updateNode:
        break;
      default:
        return `unexpected conf type ${String(type)}`;
    }
  }
  return draft.incoming.size === 0 ? "removed all voters" : undefined;
}

/** The size of the symmetric difference. */
function countChanged(a: ReadonlySet<bigint>, b: ReadonlySet<bigint>): number {
  let common = 0;
  for (const id of a) if (b.has(id)) common += 1;
  return a.size + b.size - 2 * common;
}
