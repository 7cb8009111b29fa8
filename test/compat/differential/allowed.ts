import { LOCKS } from "./programs/values.ts";
import type { Fields } from "./schema.ts";
import type { Step } from "./steps.ts";

/** The answers of both servers to one step, as lines of text. */
export interface Outcome {
  readonly step: Step;
  readonly etcd: readonly string[];
  readonly skein: readonly string[];
  /**
   * True when etcd may have lost a key: a compaction has removed what a transaction put at the
   * compacted revision.
   */
  readonly etcdMayHaveLost?: boolean;
  /** For a keys-only read: etcd's answer to the same read with values. */
  readonly etcdWithValues?: readonly string[] | undefined;
  /** For a RangeStream: etcd's answer with values, and without the sort target. */
  readonly etcdInKeyOrder?: readonly string[] | undefined;
  /** Seconds since the step's lease was granted. */
  readonly leaseAgeS?: number;
}

/** An intended difference between Skein and etcd. */
export interface Allowance {
  readonly reason: string;
  readonly covers: (outcome: Outcome) => boolean;
}

/** Number of keys in the first chunk of a RangeStream. */
const STREAM_CHUNK_KEYS = 10;
const COUNT = "count: ";
const TTL = "ttl: ";
const HASH_REVISION = "hash_revision: ";
const REFUSAL = /^code \d+ "etcdserver: (invalid auth token|permission denied|user name [a-z ]+)"$/;

/** All intended differences, each defined as narrowly as possible. */
export const ALLOWANCES: readonly Allowance[] = [
  {
    reason:
      "Numbers of clients saturate at ±2^53: HashKV of a revision below that echoes -2^53, " +
      "where etcd echoes the number itself. Nothing else of the answer differs.",
    covers: ({ step, etcd, skein }) =>
      step.call === "HashKV" &&
      skein.includes("hash_revision: -9007199254740992") &&
      numberOf(etcd, HASH_REVISION) <= -(2 ** 53) &&
      without(etcd, HASH_REVISION) === without(skein, HASH_REVISION),
  },
  {
    reason:
      "RangeStream of several chunks with a sort target but no order: etcd sorts each chunk by " +
      "itself and goes on after the last key of that order, so keys repeat or are lost, and the " +
      "count with them. Skein sends key order.",
    covers: ({ step, etcd, skein, etcdInKeyOrder = [] }) =>
      isSortedStream({ step, etcd, skein }) &&
      numberOf(skein, COUNT) > STREAM_CHUNK_KEYS &&
      skein.join("\n") === asRequested(step, etcdInKeyOrder).join("\n"),
  },
  {
    reason:
      "Such a stream that a limit cuts in its first chunk: etcd's count is wrong either way: " +
      "it adds what lies behind the last key of that order. Skein counts all; the keys are equal.",
    covers: ({ step, etcd, skein, etcdWithValues = etcd, etcdInKeyOrder = [] }) =>
      isSortedStream({ step, etcd, skein }) &&
      [etcd, skein].every((lines) => lines.includes("more: true")) &&
      numberOf(skein, COUNT) === numberOf(etcdInKeyOrder, COUNT) &&
      without(asRequested(step, etcdWithValues), COUNT) === without(skein, COUNT),
  },
  {
    reason:
      "A transaction may delete a key and put it again (a range that ends in a zero byte is not " +
      "seen to overlap). A compaction at its revision removes what it put, and etcd dies when it " +
      "is asked for the key. Skein keeps it, so the hashes differ.",
    covers: ({ step, etcd, skein, etcdMayHaveLost = false }) =>
      etcdMayHaveLost &&
      (step.call === "HashKV" || step.call === "Hash") &&
      skein.length === etcd.length &&
      skein.every((line, at) => line === etcd[at] || line.startsWith("hash: ")),
  },
  {
    reason:
      "etcd answers locks and elections by a client of its own, which looks every half second " +
      "whose leases to renew: those of calls that run just then, one in a thousand. Skein renews " +
      "none, so it says that less time is left.",
    covers: ({ step, etcd, skein, leaseAgeS = 0 }) =>
      step.call === "LeaseTimeToLive" &&
      LOCKS.some(({ lease }) => lease === step.fields["id"]) &&
      numberOf(etcd, TTL) > numberOf(skein, TTL) &&
      numberOf(skein, TTL) > 0 &&
      numberOf(skein, TTL) >= Math.floor(numberOf(skein, "granted: ") - leaseAgeS) &&
      without(etcd, TTL) === without(skein, TTL),
  },
  {
    reason:
      "Skein refuses a caller that may not use a method before it decodes the request. etcd " +
      "decodes first, and so reports a malformed request instead.",
    covers: ({ step, etcd, skein }) =>
      step.caller !== undefined &&
      etcd[0]!.startsWith('code 13 "grpc: ') &&
      REFUSAL.test(skein.join("\n")),
  },
  {
    reason: "etcd 3.7 omits the leases of a keys-only read. Skein returns them, as etcd 3.6 does.",
    covers: ({ step, etcd, skein, etcdWithValues = [] }) =>
      addsOnlyLeases(etcd, skein) &&
      skein.join("\n") === asRequested(step, etcdWithValues).join("\n"),
  },
  {
    reason:
      "The same in a transaction or a damaged request, which cannot be repeated with values. " +
      "The comparison with etcd 3.6 checks the ids of these leases.",
    covers: ({ step, etcd, skein }) =>
      (step.damage === undefined
        ? step.call === "Txn" && hasKeysOnly(step.fields)
        : /^(?:Range|Txn)/.test(step.call)) && addsOnlyLeases(etcd, skein),
  },
];

/** True when one of `ALLOWANCES` explains the difference. */
export function isAllowed(outcome: Outcome): boolean {
  return ALLOWANCES.some(({ covers }) => covers(outcome));
}

/** Removes the values from an answer if the step asks only for keys. */
function asRequested({ fields }: Step, lines: readonly string[]): readonly string[] {
  return fields["keys_only"] ? lines.filter((line) => !line.startsWith("  value: ")) : lines;
}

function hasKeysOnly(fields: Fields): boolean {
  const nested = Object.values(fields).filter(
    (each) => typeof each === "object" && !(each instanceof Uint8Array),
  );
  return Boolean(fields["keys_only"]) || nested.some((each) => hasKeysOnly(each as Fields));
}

/** True if Skein's answer is etcd's, plus leases of keys that are listed without a value. */
function addsOnlyLeases(etcd: readonly string[], skein: readonly string[]): boolean {
  let matched = 0;
  for (const [at, line] of skein.entries()) {
    if (line === etcd[matched]) matched += 1;
    else if (!/^ +version: .*\n +lease: /.test(`${skein[at - 1]}\n${line}`)) return false;
  }
  return matched === etcd.length;
}

function isSet(value: unknown): boolean {
  return typeof value === "bigint" && value !== 0n;
}

function isSortedStream({ step, etcd, skein }: Pick<Outcome, "step" | "etcd" | "skein">): boolean {
  return (
    step.call === "RangeStream" &&
    isSet(step.fields["sort_target"]) &&
    [etcd, skein].every((lines) => lines[0] === "code 0" && lines.includes("header:"))
  );
}

/** The number on the last line with this beginning; 0 when there is none. */
function numberOf(lines: readonly string[], beginning: string): number {
  const line = lines.findLast((each) => each.startsWith(beginning));
  return line === undefined ? 0 : Number(line.slice(beginning.length));
}

function without(lines: readonly string[], beginning: string): string {
  return lines.filter((line) => !line.startsWith(beginning)).join("\n");
}
