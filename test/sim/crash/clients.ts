import type { Prng } from "../../../src/base/prng.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import {
  createDeleteRangeRequest,
  createPutRequest,
  createTxnRequest,
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeTxnResponse,
  encodeCompactionRequestToBytes,
  encodeDeleteRangeRequestToBytes,
  encodePutRequestToBytes,
  encodeTxnRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../../src/rpc/errors.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import type { SimMember } from "../sim-member.ts";
import { LARGE_BYTES_MAX, PAIRED_BYTES_MAX, sometimesLarge } from "../../value-sizes.ts";
import type { Ledger } from "./ledger.ts";
import type { Request } from "./model.ts";

const KEYS = 40;
/** Size of the few large values, in bytes: more than a page of the database. */
const LARGE_VALUE_BYTES = 4200;
const VALUE_BYTES_MAX = 400;
/** The `largeChance` of the suites: a few values in each world, as every crash copies its disk. */
export const LARGE_CHANCE = 0.01;
/** What a member says of a proposal that has timed out, depending on the reason it suspects. */
const TIMEOUT_TEXTS: ReadonlySet<string> = new Set([
  WIRE_ERRORS.timeout.message,
  WIRE_ERRORS.connectionLost.message,
  WIRE_ERRORS.leaderless.message,
]);

export interface ClientsOptions {
  readonly member: SimMember;
  readonly ledger: Ledger;
  readonly prng: Prng;
  readonly clients: number;
  /** True when clients also compact; default true. */
  readonly compact?: boolean;
  /** Upper limit for the size of most values in bytes; a few are larger than a page. */
  readonly valueBytesMax?: number;
  /** The share of values of 4 KiB to 1 MiB; default 0. */
  readonly largeChance?: number;
  /**
   * True when clients go on after a request that timed out; it is then unknown whether that took
   * effect. Default false.
   */
  readonly patient?: boolean;
  /** Returns true when clients shall make no more requests. */
  readonly isOver: () => boolean;
}

const keyOf = (number: number): string => `k${String(number).padStart(3, "0")}`;

/**
 * Clients that write, delete and compact. Each makes a new request when the last one was answered.
 */
export class Clients {
  readonly #options: ClientsOptions;
  #asked = 0;

  constructor(options: ClientsOptions) {
    this.#options = options;
  }

  start(): void {
    for (let client = 0; client < this.#options.clients; client += 1) this.#next();
  }

  #next(): void {
    const { prng, isOver, compact = true } = this.#options;
    if (isOver()) return;
    this.#asked += 1;
    const dice = prng.below(100);
    if (dice < 64) this.#put();
    else if (dice < 80) this.#putTwo();
    else if (dice < 90) this.#delete(1);
    else if (dice < 96 || !compact) this.#delete(3);
    else this.#compact();
  }

  #value(largeBytesMax = LARGE_BYTES_MAX): string {
    const { prng, valueBytesMax = VALUE_BYTES_MAX, largeChance = 0 } = this.#options;
    const bytes = prng.below(30) === 0 ? LARGE_VALUE_BYTES : prng.below(valueBytesMax);
    const text = `${prng.uint32()}-${this.#asked}-`.padEnd(bytes, "x");
    return largeChance === 0 ? text : sometimesLarge(prng, largeChance, text, largeBytesMax);
  }

  #put(): void {
    const put = { key: keyOf(this.#options.prng.below(KEYS)), value: this.#value() };
    const asked = { ...createPutRequest(), key: utf8(put.key), value: utf8(put.value) };
    const request: Request = { puts: [put], range: null };
    this.#call(request, "Put", encodePutRequestToBytes(asked), (reply) => {
      return decodePutResponse(reply, 0, reply.length).header!.revision;
    });
  }

  #putTwo(): void {
    const first = this.#options.prng.below(KEYS);
    const puts = [first, first + KEYS].map((at) => ({
      key: keyOf(at),
      value: this.#value(PAIRED_BYTES_MAX),
    }));
    const success = puts.map(({ key, value }) => ({
      request: {
        case: "requestPut" as const,
        value: { ...createPutRequest(), key: utf8(key), value: utf8(value) },
      },
    }));
    const asked = encodeTxnRequestToBytes({ ...createTxnRequest(), success });
    this.#call({ puts, range: null }, "Txn", asked, (reply) => {
      return decodeTxnResponse(reply, 0, reply.length).header!.revision;
    });
  }

  #delete(keys: number): void {
    const first = this.#options.prng.below(KEYS);
    const range = { start: keyOf(first), end: keyOf(first + keys) };
    const asked = {
      ...createDeleteRangeRequest(),
      key: utf8(range.start),
      rangeEnd: utf8(range.end),
    };
    const bytes = encodeDeleteRangeRequestToBytes(asked);
    this.#call({ puts: [], range }, "DeleteRange", bytes, (reply) => {
      const { header, deleted } = decodeDeleteRangeResponse(reply, 0, reply.length);
      return deleted > 0 ? header!.revision : 0;
    });
  }

  #call(
    request: Request,
    method: string,
    bytes: Uint8Array,
    revisionOf: (reply: Uint8Array) => number,
  ): void {
    const { member, ledger, patient = false } = this.#options;
    ledger.asked(request);
    member.call(method, bytes, (outcome) => {
      if (!outcome.ok) {
        if (patient && TIMEOUT_TEXTS.has(outcome.text)) this.#next();
        return;
      }
      ledger.answered(request, revisionOf(outcome.message));
      this.#next();
    });
  }

  #compact(): void {
    const { member, ledger, prng } = this.#options;
    const revision = Math.max(1, ledger.lastRevision - prng.below(30));
    const bytes = encodeCompactionRequestToBytes({ revision, physical: prng.chance(0.3) });
    ledger.askedCompaction(revision);
    member.call("Compact", bytes, (outcome) => {
      // Refused because a later revision is compacted already. After any other error, the
      // compaction may have happened.
      const isRefused = !outcome.ok && outcome.code === Code.outOfRange;
      if (!outcome.ok && !isRefused) return;
      ledger.answeredCompaction(revision, outcome.ok);
      this.#next();
    });
  }
}
