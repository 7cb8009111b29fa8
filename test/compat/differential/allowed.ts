import { LOCKS } from "./programs/values.ts";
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
  readonly etcdMayHaveLost: boolean;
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
      skein.every((line, at) => line === etcd[at] || line.startsWith("hash_revision: -")),
  },
  {
    reason:
      "RangeStream of several chunks with a sort target but no order: etcd sorts each chunk by " +
      "itself and goes on after the last key of that order, so keys repeat or are lost, and the " +
      "count with them. Skein sends key order.",
    covers: ({ step, etcd, skein }) =>
      isSortedStream({ step, etcd, skein }) && numberOf(skein, COUNT) > STREAM_CHUNK_KEYS,
  },
  {
    reason:
      "Such a stream that a limit cuts in its first chunk: etcd's count is wrong either way: " +
      "it adds what lies behind the last key of that order. Skein counts all; the keys are equal.",
    covers: ({ step, etcd, skein }) =>
      isSortedStream({ step, etcd, skein }) &&
      [etcd, skein].every((lines) => lines.includes("more: true")) &&
      without(etcd, COUNT) === without(skein, COUNT),
  },
  {
    reason:
      "A transaction may delete a key and put it again (a range that ends in a zero byte is not " +
      "seen to overlap). A compaction at its revision removes what it put, and etcd dies when it " +
      "is asked for the key. Skein keeps it, so the hashes differ.",
    covers: ({ step, etcd, skein, etcdMayHaveLost }) =>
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
    covers: ({ step, etcd, skein }) =>
      step.call === "LeaseTimeToLive" &&
      LOCKS.some(({ lease }) => lease === step.fields["id"]) &&
      numberOf(etcd, TTL) > numberOf(skein, TTL) &&
      numberOf(skein, TTL) > 0 &&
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
];

/** True when one of `ALLOWANCES` explains the difference. */
export function isAllowed(outcome: Outcome): boolean {
  return ALLOWANCES.some(({ covers }) => covers(outcome));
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
