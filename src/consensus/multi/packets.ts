// What the replicas of a group say to each other. `links.ts` puts many packets into one frame.

import type { ByteWriter } from "../../base/byte-writer.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { FormatError, type Reader, writeBytes, writeEntries } from "./encoding.ts";
import {
  type Membership,
  type Position,
  readMembership,
  readPosition,
  writeMembership,
  writePosition,
} from "./membership.ts";

/** The kinds of packets, with their numbers on the wire. */
export const Kind = {
  /** A Raft message. A MsgProp has the only term in which it may be appended. */
  raft: 0,
  /** A Raft message for a learner that may not exist yet. */
  invite: 1,
  /** A heartbeat after which the leader sends no more. */
  sleep: 2,
  /** The leader has not appended these forwarded proposals. */
  refusal: 3,
  /** Wakes the receiver, and asks for a notice. */
  probe: 4,
  /** The sender's membership and last committed entry. */
  notice: 5,
  /** Asks the leader to transfer leadership. */
  transfer: 6,
  /** A part of a Raft snapshot. */
  block: 7,
  blockAck: 8,
  /** A message of the application. It belongs to no group. */
  application: 9,
  /** The sender's state machine has lost its files, and needs a snapshot. */
  lost: 10,
} as const;
type Kinds = typeof Kind;

/** A packet without its address. */
export type Body =
  | { readonly kind: Kinds["raft" | "invite" | "sleep"]; readonly message: Message }
  | { readonly kind: Kinds["refusal"]; readonly term: number; readonly ids: readonly number[] }
  | { readonly kind: Kinds["probe" | "lost"] }
  | Notice
  | { readonly kind: Kinds["transfer"]; readonly transferee: bigint }
  | Block
  | BlockAck
  | { readonly kind: Kinds["application"]; readonly data: Uint8Array };

/** See `Kind.notice`. `commit` is 0 if the sender has no replica any more. */
export interface Notice {
  readonly kind: Kinds["notice"];
  readonly membership: Membership;
  readonly commit: number;
  readonly commitTerm: number;
}

/** Block number `serial` of a transfer, from the leader of `term`. */
export interface Block {
  readonly kind: Kinds["block"];
  readonly transfer: number;
  readonly serial: number;
  readonly term: number;
  readonly position: Position;
  readonly data: Uint8Array;
}

/** The receiver has stored a block, or refuses the transfer. */
export interface BlockAck {
  readonly kind: Kinds["blockAck"];
  readonly transfer: number;
  readonly isAccepted: boolean;
}

/** A group, and the ids of the sending and the receiving replica. */
export interface Route {
  readonly group: number;
  readonly from: bigint;
  readonly to: bigint;
}

/** A received packet. */
export interface Packet extends Route {
  readonly body: Body;
}

/** The route of an answer. */
export function reversed({ group, from, to }: Route): Route {
  return { group, from: to, to: from };
}

const PEER_MESSAGES: ReadonlySet<number> = new Set([
  ...[MessageType.prop, MessageType.app, MessageType.appResp, MessageType.timeoutNow],
  ...[MessageType.vote, MessageType.voteResp, MessageType.preVote, MessageType.preVoteResp],
  ...[MessageType.heartbeat, MessageType.heartbeatResp],
  ...[MessageType.readIndex, MessageType.readIndexResp],
]);

/** Appends a packet to a frame. A heartbeat takes about 16 bytes. */
export function writePacket(out: ByteWriter, { group, from, to }: Route, body: Body): void {
  out.varint(group);
  out.varint(Number(from));
  out.varint(Number(to));
  out.varint(body.kind);
  switch (body.kind) {
    case Kind.raft:
    case Kind.invite:
    case Kind.sleep:
      return writeMessage(out, body.message);
    case Kind.refusal:
      out.varint(body.term);
      out.varint(body.ids.length);
      for (const id of body.ids) out.varint(id);
      return;
    case Kind.probe:
    case Kind.lost:
      return;
    case Kind.notice:
      writeMembership(out, body.membership);
      out.varint(body.commit);
      return out.varint(body.commitTerm);
    case Kind.transfer:
      return out.varint(Number(body.transferee));
    case Kind.block:
      out.varint(body.transfer);
      out.varint(body.serial);
      out.varint(body.term);
      writePosition(out, body.position);
      return writeBytes(out, body.data);
    case Kind.blockAck:
      out.varint(body.transfer);
      return out.varint(Number(body.isAccepted));
    case Kind.application:
      return writeBytes(out, body.data);
  }
}

/** @throws FormatError */
export function readPacket(input: Reader): Packet {
  const group = input.number();
  const from = input.replicaId();
  const to = input.replicaId();
  return { group, from, to, body: readBody(input, from, to) };
}

function readBody(input: Reader, from: bigint, to: bigint): Body {
  const kind = input.number();
  switch (kind) {
    case Kind.raft:
    case Kind.invite:
    case Kind.sleep:
      return { kind, message: readMessage(input, from, to) };
    case Kind.refusal:
      return { kind, term: input.number(), ids: input.list(() => input.number()) };
    case Kind.probe:
    case Kind.lost:
      return { kind };
    case Kind.notice: {
      const membership = readMembership(input);
      return { kind, membership, commit: input.number(), commitTerm: input.number() };
    }
    case Kind.transfer:
      return { kind, transferee: input.replicaId() };
    case Kind.block: {
      const transfer = input.number();
      const serial = input.number();
      const term = input.number();
      return { kind, transfer, serial, term, position: readPosition(input), data: input.bytes() };
    }
    case Kind.blockAck:
      return { kind, transfer: input.number(), isAccepted: input.flag() };
    case Kind.application:
      return { kind, data: input.bytes() };
    default:
      throw new FormatError("unknown kind of packet");
  }
}

function writeMessage(out: ByteWriter, message: Message): void {
  out.varint(message.type);
  out.varint(message.term);
  out.varint(message.logTerm);
  out.varint(message.index);
  out.varint(message.commit);
  out.varint(Number(message.reject));
  out.varint(message.rejectHint);
  writeBytes(out, message.context);
  writeEntries(out, message.entries);
}

function readMessage(input: Reader, from: bigint, to: bigint): Message {
  const type = input.number();
  if (!PEER_MESSAGES.has(type) || from === to) throw new FormatError("not a peer's message");
  const message = new Message(type as MessageType, to);
  message.from = from;
  message.term = input.number();
  message.logTerm = input.number();
  message.index = input.number();
  message.commit = input.number();
  message.reject = input.flag();
  message.rejectHint = input.number();
  message.context = input.bytes();
  message.entries = input.entries(message.index + 1);
  if (type === MessageType.prop && message.entries.length === 0) {
    throw new FormatError("empty proposal");
  }
  return message;
}
