// One link to each other node. It merges the packets of all groups into one frame for each
// event-loop iteration, and detects failures on behalf of the groups that sleep.
//
// A frame: version, sender, receiver, session, serial number, the incarnations of sender and
// receiver as the sender knows them, packets. A frame without packets is a ping, which omits the
// incarnations while the link is up. The session is random, so a restart of the sender looks like a
// lost frame.

import { ByteWriter } from "../../base/byte-writer.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Random } from "../../platform/random.ts";
import { FormatError, Reader, writeNodeId, written } from "./encoding.ts";
import type { Incarnations } from "./incarnations.ts";
import { type Body, Kind, type Packet, readPacket, type Route, writePacket } from "./packets.ts";
import type { Transport } from "./types.ts";

const WIRE_VERSION = 2;
/** A frame of this size is sent at once, so that the link's buffer stays small. */
const FRAME_BYTES = 256 * 1024;
/** Pings in one election timeout. A node counts as down when all of them are missing. */
const PINGS_PER_TIMEOUT = 3;
/** Election timeouts of silence after which a connection is replaced, or a link is dropped. */
const RECONNECT_TIMEOUTS = 5;

export interface LinksOptions {
  readonly id: bigint;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly transport: Transport;
  readonly electionTicks: number;
  readonly incarnations: Incarnations;
  /** Whether to handle a frame of `node`, which names its own incarnation and this node's. */
  readonly admits: (node: bigint, theirs: number, ours: number) => boolean;
  readonly onPacket: (node: bigint, packet: Packet) => void;
  /** The node went down, or it is up and something that it sent may have been missed. */
  readonly onChange: (node: bigint, isUp: boolean) => void;
}

interface Frame {
  readonly node: bigint;
  readonly incarnations: readonly [theirs: number, ours: number] | null;
  readonly session: number;
  readonly serial: number;
  readonly packets: readonly Packet[];
}

class Link {
  readonly out = new ByteWriter();
  readonly session: number;
  serial = 0;
  ticksSinceSend = Infinity;
  /** Whether the frame in `out` has the incarnations. */
  hasIncarnations = false;
  isUp = false;
  /** The node's frames are ignored, so the link goes down. */
  isRefused = false;
  silentTicks = 0;
  /** Ticks for which the node counts as a peer, after a message of the application. */
  usedTicks = 0;
  theirSession = -1;
  theirSerial = 0;

  constructor(session: number) {
    this.session = session;
  }
}

/** The links of one node. */
export class NodeLinks {
  /** While this is set, all frames to and from other nodes are lost, as in a partition. */
  isIsolated = false;
  readonly #options: LinksOptions;
  readonly #links = new Map<bigint, Link>();
  #isFlushScheduled = false;
  #isClosed = false;
  #hasWarned = false;

  constructor(options: LinksOptions) {
    this.#options = options;
  }

  /** True if `node` was heard from within an election timeout. */
  isUp(node: bigint): boolean {
    return node === this.#options.id || this.#links.get(node)?.isUp === true;
  }

  send(node: bigint, route: Route, body: Body): void {
    if (this.#isClosed) return;
    const link = this.#linkTo(node);
    if (body.kind === Kind.application) this.#use(link);
    this.#beginFrame(node, link);
    this.#addIncarnations(node, link);
    writePacket(link.out, route, body);
    if (link.out.length >= FRAME_BYTES) this.#sendFrame(node, link);
  }

  /** Pings `sharing`, the nodes that share a group with this one, and those in recent use. */
  tick(sharing: ReadonlySet<bigint>): void {
    const { electionTicks, transport, onChange } = this.#options;
    const peers = new Set(sharing);
    for (const [node, link] of this.#links) if (link.usedTicks-- > 0) peers.add(node);
    for (const node of peers) {
      const link = this.#linkTo(node);
      link.ticksSinceSend += 1;
      if (link.ticksSinceSend + 1 > electionTicks / PINGS_PER_TIMEOUT) this.#beginFrame(node, link);
    }
    for (const [node, link] of this.#links) {
      link.silentTicks += 1;
      if (link.isUp && link.silentTicks >= electionTicks) {
        link.isUp = false;
        onChange(node, false);
      }
      if (link.silentTicks % (RECONNECT_TIMEOUTS * electionTicks) !== 0) continue;
      if (link.out.length > 0 && !peers.has(node)) continue;
      transport.disconnect?.(node);
      if (!peers.has(node)) this.#links.delete(node);
    }
  }

  /** Handles a frame. A malformed one is dropped as a whole. */
  receive(frame: Uint8Array): void {
    if (this.#isClosed) return;
    const parsed = this.#parse(frame);
    if (parsed === null) return;
    const { node, incarnations, session, serial, packets } = parsed;
    if (this.isIsolated && node !== this.#options.id) return;
    const link = this.#linkTo(node);
    if (incarnations !== null) link.isRefused = !this.#options.admits(node, ...incarnations);
    if (link.isRefused) return;
    const isNext = link.isUp && session === link.theirSession && serial === link.theirSerial + 1;
    link.isUp = true;
    link.silentTicks = 0;
    link.theirSession = session;
    link.theirSerial = serial;
    if (packets.some(({ body }) => body.kind === Kind.application)) this.#use(link);
    for (const packet of packets) if (!this.#isClosed) this.#options.onPacket(node, packet);
    // After the packets, so that a late request to sleep has no lasting effect.
    if (!isNext && !this.#isClosed) this.#options.onChange(node, true);
  }

  close(): void {
    this.#isClosed = true;
    this.#links.clear();
    this.#options.transport.close();
  }

  #parse(frame: Uint8Array): Frame | null {
    const input = new Reader(frame);
    try {
      if (input.number() !== WIRE_VERSION) throw new FormatError("unknown version");
      const node = input.nodeId();
      const to = input.nodeId();
      if (to !== this.#options.id) throw new FormatError(`node ${node} takes this for node ${to}`);
      const session = input.number();
      const serial = input.number();
      const incarnations = input.isDone ? null : ([input.number(), input.number()] as const);
      const packets: Packet[] = [];
      while (!input.isDone) packets.push(readPacket(input));
      return { node, incarnations, session, serial, packets };
    } catch (error) {
      if (!(error instanceof FormatError)) throw error;
      const level = this.#hasWarned ? "debug" : "warn";
      this.#hasWarned = true;
      this.#options.logger.log(level, "dropped a frame", { error: error.message });
      return null;
    }
  }

  /** Messages may go one way only. Without pings, their connection would be taken for dead. */
  #use(link: Link): void {
    if (link.usedTicks <= 0 && !link.isUp) link.silentTicks = 0;
    link.usedTicks = RECONNECT_TIMEOUTS * this.#options.electionTicks;
  }

  #linkTo(node: bigint): Link {
    let link = this.#links.get(node);
    if (link === undefined) this.#links.set(node, (link = new Link(this.#options.random.uint32())));
    return link;
  }

  #beginFrame(node: bigint, link: Link): void {
    const { out } = link;
    if (out.length > 0) return;
    out.varint(WIRE_VERSION);
    writeNodeId(out, this.#options.id);
    writeNodeId(out, node);
    out.varint(link.session);
    out.varint(++link.serial);
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#options.clock.defer(this.#flush);
  }

  #addIncarnations(node: bigint, link: Link): void {
    if (link.hasIncarnations) return;
    const { incarnations, id } = this.#options;
    link.hasIncarnations = true;
    link.out.varint(incarnations.of(id));
    link.out.varint(incarnations.of(node));
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false;
    for (const [node, link] of this.#links) if (link.out.length > 0) this.#sendFrame(node, link);
  };

  #sendFrame(node: bigint, link: Link): void {
    if (!link.isUp) this.#addIncarnations(node, link);
    const frame = written(link.out);
    link.hasIncarnations = false;
    link.out.reset();
    link.ticksSinceSend = 0;
    if (node === this.#options.id) this.#options.clock.defer(() => this.receive(frame));
    else if (!this.isIsolated) this.#options.transport.send(node, frame);
  }
}
