// Reads a DNS query, and fills a response up to the size that its client accepts.

import * as dns from "dns-packet";
import { type DnsTarget, encodeRecord, HEADER_BYTES } from "./zone.ts";

/** RFC 1035 §4.1.1. `BADVERS` is from RFC 6891 §9, and has its upper bits in the OPT record. */
export const RCODES = {
  NOERROR: 0,
  FORMERR: 1,
  SERVFAIL: 2,
  NXDOMAIN: 3,
  NOTIMP: 4,
  REFUSED: 5,
  BADVERS: 16,
} as const;
/** The name of a response code. */
export type Rcode = keyof typeof RCODES;

/** Has room for the longest name, with a cookie and padding. */
export const QUERY_BYTES_MAX = 1024;
/** The largest response by UDP without EDNS, with EDNS (a whole datagram), and by TCP. */
const PLAIN_BYTES_MAX = 512;
const EDNS_BYTES_MAX = 65_507;
const TCP_BYTES_MAX = 0xffff;
/** Consul gives this many answers to a client that accepts only 512 bytes. */
const PLAIN_ANSWERS_MAX = 3;
/** A compressed name is this mark plus an offset of 14 bits (RFC 1035 §4.1.4). */
const POINTER = 0xc000;
const POINTER_OFFSET_MAX = 0x3fff;
/** Where the host begins in an SRV record whose own name is compressed. */
const SRV_HOST_OFFSET = 18;
const RESPONSE = 0x8000;
const OPCODE = 0x7800;
const LABEL_BYTES_MAX = 63;

const [OPT, BADVERS_OPT] = [0, 1].map((extendedRcode) =>
  encodeRecord({
    name: ".",
    type: "OPT",
    udpPayloadSize: QUERY_BYTES_MAX,
    extendedRcode,
  } as dns.OptAnswer),
);

/** False for a message that must get no answer. Answering a response could start a loop. */
export function isQuery(bytes: Buffer): boolean {
  return bytes.length >= HEADER_BYTES && (bytes.readUInt16BE(2) & RESPONSE) === 0;
}

/** The end of the question; 0 if its name is compressed, which a response could not repeat. */
function questionEnd(bytes: Buffer): number {
  let at = HEADER_BYTES;
  while (bytes[at] > 0 && bytes[at] <= LABEL_BYTES_MAX) at += bytes[at] + 1;
  return bytes[at] === 0 ? at + 5 : 0;
}

/** Null unless the message has one question, and at most an OPT record and a signature. */
function decode(bytes: Buffer): dns.Packet | null {
  const isSimple =
    bytes.readUInt16BE(4) === 1 && bytes.readUInt32BE(6) === 0 && bytes.readUInt16BE(10) <= 2;
  if (!isSimple || bytes.length > QUERY_BYTES_MAX || questionEnd(bytes) === 0) return null;
  try {
    return dns.decode(bytes);
  } catch {
    return null;
  }
}

/** The address of the host of an SRV record that begins at `offset` in the response. */
function glueOf({ record, glue }: DnsTarget, offset: number): Buffer {
  if (offset + SRV_HOST_OFFSET > POINTER_OFFSET_MAX) return glue!;
  const compressed = Buffer.from(record);
  compressed.writeUInt16BE(POINTER + offset + SRV_HOST_OFFSET);
  return compressed;
}

/** A query and its growing response. */
export class DnsMessage {
  /** Why the query cannot be answered; null if it can. */
  readonly fault: Rcode | null = null;
  /** The question. The name is in lower case. */
  readonly name: string = "";
  readonly type: string = "";
  readonly answers: Buffer[] = [];
  readonly authorities: Buffer[] = [];
  /** The host names that the CNAME and SRV records of `addTargets` have in place of an address. */
  readonly aliases = new Set<string>();
  readonly #additionals: Buffer[] = [];
  /** The header of the query and, if it is valid, its question. */
  readonly #head: Buffer;
  readonly #hasEdns: boolean = false;
  readonly #isTcp: boolean;
  readonly #answersMax: number = Infinity;
  #freeBytes = 0;
  #isTruncated = false;

  /** `bytes` must pass `isQuery`. */
  constructor(bytes: Buffer, isTcp: boolean) {
    const isStandard = (bytes.readUInt16BE(2) & OPCODE) === 0;
    const packet = isStandard ? decode(bytes) : null;
    this.#isTcp = isTcp;
    this.#head = bytes.subarray(0, packet ? questionEnd(bytes) : HEADER_BYTES);
    if (packet === null) {
      this.fault = isStandard ? "FORMERR" : "NOTIMP";
      return;
    }
    const [question] = packet.questions!;
    const opt = packet.additionals!.find((record) => record.type === "OPT");
    const udpBytes = Math.min(Math.max(opt?.udpPayloadSize ?? 0, PLAIN_BYTES_MAX), EDNS_BYTES_MAX);
    this.name = question.name.toLowerCase();
    this.type = question.type;
    this.#hasEdns = opt !== undefined;
    if (!isTcp && udpBytes === PLAIN_BYTES_MAX) this.#answersMax = PLAIN_ANSWERS_MAX;
    this.#freeBytes =
      (isTcp ? TCP_BYTES_MAX : udpBytes) - this.#head.length - (opt ? OPT.length : 0);
    if (opt && opt.ednsVersion !== 0) this.fault = "BADVERS";
    else if (question.class !== "IN" && question.class !== "ANY") this.fault = "REFUSED";
  }

  /** Adds a record to a section. Returns false if it does not fit. */
  add(section: Buffer[], record: Buffer): boolean {
    if (record.length > this.#freeBytes) return false;
    this.#freeBytes -= record.length;
    section.push(record);
    return true;
  }

  /** Adds the records of the question's type. It begins at `first`, to spread the load. */
  addTargets(targets: readonly DnsTarget[], first: number): void {
    const { type } = this;
    const added = new Set<string>();
    const glues = new Map<string, Buffer>();
    let offset = this.#head.length;
    let glueBytes = 0;
    for (let at = 0; at < targets.length; at++) {
      const target = targets[(first + at) % targets.length];
      const isAddress = type === target.type || (type === "ANY" && target.type !== "CNAME");
      const record = type === "SRV" ? target.srv : isAddress ? target.record : undefined;
      const id = type === "SRV" ? `${target.address} ${target.service?.Port}` : target.address;
      if (record === undefined || added.has(id)) continue;
      const host = type === "SRV" ? target.host : undefined;
      const glue = host === undefined || glues.has(host) ? null : glueOf(target, offset);
      // HAProxy needs the address beside each SRV record. A client of TCP wants all instances.
      if (!this.#isTcp) glueBytes += glue?.length ?? 0;
      this.#isTruncated =
        added.size === this.#answersMax || record.length + glueBytes > this.#freeBytes;
      if (this.#isTruncated) break;
      this.add(this.answers, record);
      added.add(id);
      if (target.type === "CNAME") this.aliases.add(target.address);
      offset += record.length;
      // c-ares expands these names, and refuses a response that would then exceed 64 KiB.
      if (glue) glues.set(host!, this.#isTcp ? target.glue! : glue);
    }
    if (type === "SRV") {
      for (const glue of glues.values()) this.add(this.#additionals, glue);
    } else if (
      added.size === 0 &&
      targets.length > 0 &&
      targets.every((each) => each.type === "CNAME")
    ) {
      // A name with an alias may have no other records (RFC 1034 §3.6.2).
      this.#isTruncated = !this.add(this.answers, targets[first].record);
      if (!this.#isTruncated) this.aliases.add(targets[first].address);
    }
  }

  /**
   * Adds the addresses of a host that an answer names. If the host is an alias too, it adds that
   * CNAME record and returns the next host.
   */
  addHost(name: string, targets: readonly DnsTarget[], first: number): string | null {
    const isSrv = this.type === "SRV";
    const add = ({ type, address }: DnsTarget): boolean =>
      this.add(
        isSrv ? this.#additionals : this.answers,
        encodeRecord({ name, type, data: address }),
      );
    const isAlias = targets.every(({ type }) => type === "CNAME");
    const added = new Set<string>();
    for (let at = 0; at < targets.length; at++) {
      const target = targets[(first + at) % targets.length];
      const isWanted = target.type === this.type || isSrv || this.type === "ANY";
      if (!isAlias && (!isWanted || target.type === "CNAME" || added.has(target.address))) continue;
      if (added.size === this.#answersMax || !add(target)) {
        // Additional records may be left out without a mark (RFC 2181 §9).
        this.#isTruncated ||= !isSrv;
        return null;
      }
      if (isAlias) return target.address;
      added.add(target.address);
    }
    return null;
  }

  /** The response. It never offers recursion. See `DnsSettings` for `marksTruncation`. */
  encode(rcode: Rcode, marksTruncation: boolean): Buffer {
    if (this.#hasEdns) this.#additionals.push(rcode === "BADVERS" ? BADVERS_OPT : OPT);
    const bytes = Buffer.concat([
      this.#head,
      ...this.answers,
      ...this.authorities,
      ...this.#additionals,
    ]);
    let flags =
      RESPONSE | (bytes.readUInt16BE(2) & (OPCODE | dns.RECURSION_DESIRED)) | (RCODES[rcode] & 0xf);
    if (rcode === "NOERROR" || rcode === "NXDOMAIN") flags |= dns.AUTHORITATIVE_ANSWER;
    // After TCP, a client has nothing else to try.
    const needsTcp = marksTruncation || this.answers.length === 0;
    if (this.#isTruncated && needsTcp && !this.#isTcp) flags |= dns.TRUNCATED_RESPONSE;
    bytes.writeUInt16BE(flags, 2);
    bytes.writeUInt16BE(this.#head.length > HEADER_BYTES ? 1 : 0, 4);
    bytes.writeUInt16BE(this.answers.length, 6);
    bytes.writeUInt16BE(this.authorities.length, 8);
    bytes.writeUInt16BE(this.#additionals.length, 10);
    return bytes;
  }
}
