// Which nodes have a replica of a group, and the steps from there to the target nodes.
//
// Raft's ids are replica ids, which a group never reuses. So a node that leaves a group and returns
// is a new Raft member, and may have forgotten its votes. A move from node C to node D:
//
//     voters A B C
//     voters A B C, learner D         D receives a snapshot and catches up
//     joint (A B D) and (A B C)       a leader on C transfers leadership
//     voters A B D, learner C         C still votes for members that have not seen this step
//     voters A B D                    C deletes its data

import { ByteWriter } from "../../base/byte-writer.ts";
import {
  type ConfChangeSingle,
  ConfChangeTransition,
  ConfChangeType,
  type ConfChangeV2,
} from "../../raft/conf-change.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";
import { type ConfState, NO_CONF_STATE, NONE } from "../../raft/types.ts";
import { Reader, writeNodeId, written } from "./encoding.ts";

/** Voters of a group. More only slow it down, and the size of a `state` record relies on this. */
export const VOTERS_MAX = 9;
/** The replicas of a new group have lower ids, so an id shows whether a move has added it. */
export const FIRST_ADDED_ID = BigInt(VOTERS_MAX + 1);

/** Replicated state of the library itself. Every value that exists was committed. */
export interface Membership {
  /** Rises with every change. */
  readonly version: number;
  /** The id of the next replica to be added. */
  readonly nextId: bigint;
  readonly conf: ConfState;
  /** The node of each replica in `conf`. A node has at most one. */
  readonly nodes: ReadonlyMap<bigint, bigint>;
  /** The nodes that should be the voters, ascending. */
  readonly target: readonly bigint[];
  /** See `Target.epoch`. */
  readonly epoch: number;
}

/** A sorted copy. */
export function ascending(ids: Iterable<bigint>): bigint[] {
  return [...ids].sort((a, b) => (a < b ? -1 : Number(a > b)));
}

/** The membership of a new group. It does not depend on the order of `nodes`. */
export function firstMembership(nodes: readonly bigint[]): Membership {
  const target = ascending(nodes);
  const voters = target.map((_, at) => BigInt(at + 1));
  return {
    version: 1,
    nextId: FIRST_ADDED_ID,
    conf: { ...NO_CONF_STATE, voters },
    nodes: new Map(voters.map((id, at) => [id, target[at]!])),
    target,
    epoch: 0,
  };
}

/** The id of the replica on `node`; NONE if it has none. */
export function replicaOn({ nodes }: Membership, node: bigint): bigint {
  for (const [id, at] of nodes) if (at === node) return id;
  return NONE;
}

/** True if replica `id` is no member, and will never become one. */
export function hasRemoved({ nextId, nodes }: Membership, id: bigint): boolean {
  return id < nextId && !nodes.has(id);
}

/** True until exactly the target nodes have replicas, and all of them are voters. */
export function isMoving({ conf, nodes, target }: Membership): boolean {
  if (conf.votersOutgoing.length > 0 || conf.learners.length > 0) return true;
  return nodes.size !== target.length || [...nodes.values()].some((node) => !target.includes(node));
}

/** The leader's next step towards the target; null if there is none now. */
export function nextChange(
  membership: Membership,
  isCaughtUp: (id: bigint) => boolean,
): ConfChangeV2 | null {
  const { conf, nodes, target, nextId } = membership;
  const isWanted = (id: bigint): boolean => target.includes(nodes.get(id)!);
  if (conf.votersOutgoing.length > 0) return changeOf(membership, []);
  const unwanted = conf.learners.find((id) => !isWanted(id));
  if (unwanted !== undefined) {
    return changeOf(membership, [{ type: ConfChangeType.removeNode, nodeId: unwanted }]);
  }
  const missing = target.find((node) => replicaOn(membership, node) === NONE);
  if (missing !== undefined) {
    return changeOf(membership, [{ type: ConfChangeType.addLearnerNode, nodeId: nextId }], missing);
  }
  // A joint configuration whose new half has no quorum could never be left.
  const ready = [...nodes.keys()].filter((id) => isWanted(id) && isCaughtUp(id));
  if (ready.length < quorumOf(target.length) || !conf.learners.every(isCaughtUp)) return null;
  const changes = [
    ...conf.learners.map((nodeId) => ({ type: ConfChangeType.addNode, nodeId })),
    ...conf.voters
      .filter((id) => !isWanted(id))
      .map((nodeId) => ({ type: ConfChangeType.addLearnerNode, nodeId })),
  ];
  if (changes.length === 0) return null;
  return { ...changeOf(membership, changes), transition: ConfChangeTransition.jointExplicit };
}

/** The context names the version that the change was planned for, and the node that it adds. */
function changeOf(
  { version }: Membership,
  changes: readonly ConfChangeSingle[],
  added = NONE,
): ConfChangeV2 {
  const out = new ByteWriter();
  out.varint(version);
  writeNodeId(out, added);
  return { transition: ConfChangeTransition.auto, changes, context: written(out) };
}

/** Applies a committed change, unless a new target has overtaken it. `apply` tells the core. */
export function afterChange(
  before: Membership,
  change: ConfChangeV2,
  apply: (change: ConfChangeV2) => ConfState,
): Membership {
  const context = new Reader(change.context);
  if (context.number() !== before.version) return before;
  const added = context.nodeId();
  const nodes = new Map(before.nodes);
  if (added !== NONE) nodes.set(before.nextId, added);
  for (const { type, nodeId } of change.changes) {
    if (type === ConfChangeType.removeNode) nodes.delete(nodeId);
  }
  const nextId = added === NONE ? before.nextId : before.nextId + 1n;
  return { ...before, version: before.version + 1, nextId, conf: apply(change), nodes };
}

/** Writes a list of node ids. */
export function writeNodes(out: ByteWriter, nodes: readonly bigint[]): void {
  out.varint(nodes.length);
  for (const node of nodes) writeNodeId(out, node);
}

/** The inverse of `readMembership`. */
export function writeMembership(out: ByteWriter, membership: Membership): void {
  const { version, nextId, conf, nodes, target, epoch } = membership;
  out.varint(version);
  out.varint(Number(nextId));
  for (const ids of [conf.voters, conf.learners, conf.votersOutgoing, conf.learnersNext]) {
    out.varint(ids.length);
    for (const id of ids) out.varint(Number(id));
  }
  out.varint(nodes.size);
  for (const [id, node] of nodes) {
    out.varint(Number(id));
    writeNodeId(out, node);
  }
  writeNodes(out, target);
  out.varint(epoch);
}

/** @throws FormatError */
export function readMembership(input: Reader): Membership {
  const ids = (): bigint[] => input.list(() => input.replicaId());
  return {
    version: input.number(),
    nextId: input.replicaId(),
    conf: {
      voters: ids(),
      learners: ids(),
      votersOutgoing: ids(),
      learnersNext: ids(),
      autoLeave: false,
    },
    nodes: new Map(input.list(() => [input.replicaId(), input.nodeId()] as const)),
    target: input.list(() => input.nodeId()),
    epoch: input.number(),
  };
}

/** The last entry that a snapshot covers, and the membership after it. */
export interface Position {
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
}

/** The inverse of `readPosition`. */
export function writePosition(out: ByteWriter, { index, term, membership }: Position): void {
  out.varint(index);
  out.varint(term);
  writeMembership(out, membership);
}

/** @throws FormatError */
export function readPosition(input: Reader): Position {
  return { index: input.number(), term: input.number(), membership: readMembership(input) };
}
