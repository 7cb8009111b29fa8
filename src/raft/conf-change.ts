import { assert } from "../base/assert.ts";
import { quoteBytes } from "./quote.ts";
import { NO_DATA } from "./types.ts";

/** What a change does with a member, with the numbers of raftpb. */
export const ConfChangeType = {
  addNode: 0,
  removeNode: 1,
  updateNode: 2,
  addLearnerNode: 3,
} as const;
export type ConfChangeType = (typeof ConfChangeType)[keyof typeof ConfChangeType];

/** How a set of changes leads from one configuration to the next, with the numbers of raftpb. */
export const ConfChangeTransition = { auto: 0, jointImplicit: 1, jointExplicit: 2 } as const;
export type ConfChangeTransition = (typeof ConfChangeTransition)[keyof typeof ConfChangeTransition];

/** A change of one member. With `nodeId` 0n it does nothing. */
export interface ConfChangeSingle {
  readonly type: ConfChangeType;
  readonly nodeId: bigint;
}

/** A change of one member, which needs no joint configuration. */
export interface ConfChange {
  /** For the application; the core ignores it. */
  readonly id: bigint;
  readonly type: ConfChangeType;
  readonly nodeId: bigint;
  readonly context: Uint8Array;
}

/** Any number of changes. With no changes and `auto` it leaves a joint configuration. */
export interface ConfChangeV2 {
  readonly transition: ConfChangeTransition;
  readonly changes: readonly ConfChangeSingle[];
  readonly context: Uint8Array;
}

/** The change that leaves a joint configuration; encoded it has no bytes. */
export const LEAVE_JOINT: ConfChangeV2 = {
  transition: ConfChangeTransition.auto,
  changes: [],
  context: NO_DATA,
};

/** A ConfChange in the newer form. */
export function asV2(change: ConfChange): ConfChangeV2 {
  return {
    transition: ConfChangeTransition.auto,
    changes: [{ type: change.type, nodeId: change.nodeId }],
    context: change.context,
  };
}

/** True when `change` leaves a joint configuration. */
export function leavesJoint(change: ConfChangeV2): boolean {
  return change.transition === ConfChangeTransition.auto && change.changes.length === 0;
}

/** True when `change` enters a joint configuration. */
export function entersJoint(change: ConfChangeV2): boolean {
  return change.transition !== ConfChangeTransition.auto || change.changes.length > 1;
}

/** True when the joint configuration that `change` enters is left automatically. */
export function leavesAutomatically(change: ConfChangeV2): boolean {
  assert(change.transition <= ConfChangeTransition.jointExplicit, "unknown transition");
  return change.transition !== ConfChangeTransition.jointExplicit;
}

const TYPE_NAMES = [
  "ConfChangeAddNode",
  "ConfChangeRemoveNode",
  "ConfChangeUpdateNode",
  "ConfChangeAddLearnerNode",
];

const TRANSITION_NAMES = [
  "ConfChangeTransitionAuto",
  "ConfChangeTransitionJointImplicit",
  "ConfChangeTransitionJointExplicit",
];

/** A change formatted for logs. */
export function describeConfChange(change: ConfChangeV2): string {
  let text = `transition:${TRANSITION_NAMES[change.transition] ?? change.transition}`;
  for (const { type, nodeId } of change.changes) {
    text += ` changes:{type:${TYPE_NAMES[type] ?? type} node_id:${nodeId}}`;
  }
  if (change.context.length > 0) text += ` context:${quoteBytes(change.context)}`;
  return text;
}
