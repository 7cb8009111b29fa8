// Streams Raft snapshots from a leader's state machine into a file on the follower's node. The
// sender waits for the acknowledgement of each block. That bounds the memory on both sides, and
// heartbeats never queue behind more than one block.

import { copyOf } from "../../base/span.ts";
import { DiskWait } from "../../platform/disk-reads.ts";
import { beforeCreating, isStalled } from "../../platform/disk.ts";
import { ProgressState } from "../../raft/tracker/progress.ts";
import type { Context } from "./context.ts";
import type { Base } from "./log/group-log.ts";
import type { Position } from "./membership.ts";
import { type Block, type BlockAck, Kind, reversed, type Route } from "./packets.ts";
import type { GroupReplica } from "./replica.ts";
import { BlockSource, isLastBlock, type SnapshotWriter } from "./log/snapshot-files.ts";

/** Snapshots that a node sends at a time, each to another node. Each pins an old state. */
const SENDS_MAX = 2;
/** Election timeouts without progress after which a transfer is given up. Raft starts another. */
const STALLED_TIMEOUTS = 3;

interface Send {
  readonly replica: GroupReplica;
  readonly to: bigint;
  readonly node: bigint;
  readonly term: number;
}

interface ActiveSend extends Send {
  readonly transfer: number;
  readonly position: Position;
  readonly source: BlockSource;
  readonly interrupt: () => void;
  serial: number;
  bytes: number;
  isComplete: boolean;
  idleTicks: number;
}

/** The snapshots that this node sends. */
export class GroupSnapshotSender {
  readonly #context: Context;
  readonly #queue = new Set<Send>();
  /** By receiving node. */
  readonly #active = new Map<bigint, ActiveSend>();

  constructor(context: Context) {
    this.#context = context;
  }

  add(replica: GroupReplica, to: bigint): void {
    const node = replica.nodeOf(to);
    const { term } = replica.node.core;
    const isSame = (send: Send): boolean =>
      send.replica === replica && send.to === to && send.term === term;
    if (node === undefined || [...this.#queue, ...this.#active.values()].some(isSame)) return;
    this.#queue.add({ replica, to, node, term });
    // Not inside the replica's Ready, which may not have been handled completely.
    this.#context.clock.defer(() => this.#startMore());
  }

  acknowledged(node: bigint, { transfer, isAccepted }: BlockAck): void {
    const send = this.#active.get(node);
    if (send?.transfer !== transfer) return;
    if (isAccepted && !send.isComplete) return this.#sendBlock(send);
    this.#end(send, isAccepted);
    this.#startMore();
  }

  tick(): void {
    const ticksMax = STALLED_TIMEOUTS * this.#context.tuning.electionTicks;
    for (const send of this.#active.values()) {
      if (++send.idleTicks > ticksMax || !isNeeded(send)) this.#end(send, false);
    }
    this.#startMore();
  }

  #startMore(): void {
    for (const send of this.#queue) {
      if (this.#active.size >= SENDS_MAX) return;
      if (this.#active.has(send.node)) continue;
      this.#queue.delete(send);
      if (!isNeeded(send)) continue;
      const position = send.replica.applier.position();
      if (position !== null && this.#context.links.isUp(send.node)) this.#start(send, position);
      else report(send, false);
    }
  }

  #start(send: Send, position: Position): void {
    const active: ActiveSend = {
      ...send,
      transfer: this.#context.random.uint32(),
      position,
      source: new BlockSource(send.replica.machine.snapshot()),
      interrupt: () => this.#end(active, false),
      serial: 0,
      bytes: 0,
      isComplete: false,
      idleTicks: 0,
    };
    this.#active.set(send.node, active);
    send.replica.applier.interrupts.add(active.interrupt);
    this.#sendBlock(active);
  }

  #sendBlock(send: ActiveSend): void {
    const { replica, to, node, transfer, term, position } = send;
    const { clock, dir } = this.#context;
    const data = dir.disk.reads.attempt(() => send.source.next());
    if (data instanceof DiskWait) {
      const { serial } = send;
      const resume = (): void => {
        const isDue = this.#active.get(node) === send && send.serial === serial;
        if (isDue && isNeeded(send)) this.#sendBlock(send);
      };
      return data.listen(() => clock.defer(resume));
    }
    send.bytes += data.length;
    replica.log.snapshotBytes = Math.max(replica.log.snapshotBytes, send.bytes);
    send.isComplete = isLastBlock(data);
    send.idleTicks = 0;
    const serial = send.serial++;
    replica.send(to, { kind: Kind.block, transfer, serial, term, position, data }, node);
  }

  #end(send: ActiveSend, isDelivered: boolean): void {
    const { replica, node, position } = send;
    this.#active.delete(node);
    replica.applier.interrupts.delete(send.interrupt);
    send.source.close();
    if (isDelivered) {
      const fields = { group: replica.group, to: node, index: position.index };
      this.#context.logger.log("info", "sent a Raft snapshot", fields);
    }
    if (isNeeded(send)) report(send, isDelivered);
  }
}

function isNeeded({ replica, to, term }: Send): boolean {
  const { core } = replica.node;
  if (replica.isClosed || !replica.isLeader || core.term !== term) return false;
  return replica.lost.has(to) || core.tracker.progress(to)?.state === ProgressState.snapshot;
}

function report({ replica, to }: Send, isDelivered: boolean): void {
  replica.node.reportSnapshot(to, isDelivered);
  replica.schedule();
}

interface Receipt {
  readonly transfer: number;
  readonly writer: SnapshotWriter;
  serial: number;
  idleTicks: number;
}

/** Takes over a complete snapshot from the leader of `term`. Returns false if it is not needed. */
export type Install = (node: bigint, route: Route, term: number, base: Base) => boolean;

/** The snapshots that this node receives, at most one from each node. */
export class GroupSnapshotReceiver {
  readonly #context: Context;
  readonly #install: Install;
  readonly #receipts = new Map<bigint, Receipt>();

  constructor(context: Context, install: Install) {
    this.#context = context;
    this.#install = install;
  }

  receive(node: bigint, route: Route, block: Block): void {
    const { transfer, serial } = block;
    const { links, snapshots, dir } = this.#context;
    const answer = (isAccepted: boolean): void =>
      links.send(node, reversed(route), { kind: Kind.blockAck, transfer, isAccepted });
    if (serial > 0) return this.#write(node, route, block, answer);
    if (isStalled(dir.disk)) return answer(false);
    this.#discard(node);
    const receipt = { transfer, writer: snapshots.create(), serial, idleTicks: 0 };
    this.#receipts.set(node, receipt);
    const own = { ...block, data: copyOf(block.data) };
    beforeCreating(dir.disk, dir.pathOf(receipt.writer.number, "snap"), () => {
      if (this.#receipts.get(node) === receipt) this.#write(node, route, own, answer);
    });
  }

  #write(node: bigint, route: Route, block: Block, answer: (isAccepted: boolean) => void): void {
    const { transfer, serial, term, position, data } = block;
    const receipt = this.#receipts.get(node);
    if (receipt?.transfer !== transfer || receipt.serial !== serial) return answer(false);
    receipt.serial += 1;
    receipt.idleTicks = 0;
    const { writer } = receipt;
    // A complete snapshot is worth installing, however long its last write takes.
    if (isLastBlock(data)) this.#receipts.delete(node);
    writer.write(data, () => {
      const base = { ...position, file: writer.number, flushedIndex: 0 };
      if (isLastBlock(data) && !this.#install(node, route, term, base)) writer.discard();
      answer(true);
    });
  }

  tick(): void {
    const ticksMax = STALLED_TIMEOUTS * this.#context.tuning.electionTicks;
    for (const [node, receipt] of this.#receipts) {
      if (++receipt.idleTicks > ticksMax) this.#discard(node);
    }
  }

  close(): void {
    for (const node of this.#receipts.keys()) this.#discard(node);
  }

  #discard(node: bigint): void {
    this.#receipts.get(node)?.writer.discard();
    this.#receipts.delete(node);
  }
}
