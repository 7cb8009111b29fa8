// What a survey of the space reads. skeinctl implements it with gRPC, and the console with the
// JSON gateway. It has no call that writes.

import type { ByteString, KeyRange } from "../../remote-store/store.ts";

/** One stored version of a key. A deletion has version 0. */
export interface Version {
  readonly key: ByteString;
  /** The length of the key and the value. */
  readonly bytes: number;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** The value was not read, so `bytes` is that of a similar key. */
  readonly isEstimated?: boolean;
}

/** A version from a watch. `value` holds on to the whole response, so do not keep it. */
export interface Change extends Version {
  value(): ByteString;
}

/** The first keys of a range. */
export interface Page {
  readonly versions: readonly Version[];
  /** The number of keys in the whole range. */
  readonly count: number;
  /** The member's current revision. */
  readonly revision: number;
}

/** One member. Reads are serializable, so they need no quorum. Errors have the server's message. */
export interface Source {
  /** Reads at most `limit` keys; with 0 it only counts. Revision 0 is the current one. */
  range(keys: KeyRange, revision: number, limit: number): Promise<Page>;
  /** Like `range`, without the values. The `bytes` of a version are those of its key. */
  list(keys: KeyRange, revision: number, limit: number): Promise<Page>;
  /** Reads those of at most 128 `keys` that exist, in one request. */
  get(keys: readonly ByteString[], revision: number): Promise<readonly Version[]>;
  /** Reports changes from `revision` on, with the revision up to which all have been reported. */
  watch(
    keys: KeyRange,
    revision: number,
    signal: AbortSignal,
    onChanges: (changes: readonly Change[], reached: number) => void,
  ): Promise<void>;
  /** Monotonic. */
  nowMs(): number;
  sleep(delayMs: number): Promise<void>;
}

/** The whole key space. */
export const ALL_KEYS: KeyRange = { start: "", end: "" };

/** After a request, the member gets this share of its duration as a rest. */
const REST_SHARE = 0.5;
/** Rests are added up to this length, because timers cannot keep shorter ones. */
const REST_MS_MIN = 10;

/** Rests between the reads of `source`. The slower the member answers, the longer are the rests. */
export function paced(source: Source): Source {
  let owedMs = 0;
  let answeredMs = 0;
  const pace = async <T>(read: () => Promise<T>): Promise<T> => {
    // The member has already rested while the caller worked on the last answer.
    owedMs = Math.max(0, owedMs - (source.nowMs() - answeredMs));
    if (owedMs >= REST_MS_MIN) {
      await source.sleep(owedMs);
      owedMs = 0;
    }
    const startMs = source.nowMs();
    try {
      return await read();
    } finally {
      answeredMs = source.nowMs();
      owedMs += REST_SHARE * (answeredMs - startMs);
    }
  };
  return {
    ...source,
    range: (...request) => pace(() => source.range(...request)),
    list: (...request) => pace(() => source.list(...request)),
    get: (...request) => pace(() => source.get(...request)),
  };
}

/** The range that has only `key`. */
export function onlyKey(key: ByteString): KeyRange {
  return { start: key, end: `${key}\0` };
}

/** The first key after all keys with `prefix`; empty if there is none. */
export function endOfPrefix(prefix: ByteString): ByteString {
  let last = prefix.length - 1;
  while (prefix[last] === "\xff") last--;
  return last < 0 ? "" : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}

/** The first `count` directories of a key: `/a/b/c` has `/a/` and `/a/b/`. */
export function directoriesOf(key: ByteString, count: number): ByteString[] {
  const directories: ByteString[] = [];
  for (let at = key.indexOf("/", 1); at >= 0 && directories.length < count;) {
    directories.push(key.slice(0, at + 1));
    at = key.indexOf("/", at + 1);
  }
  return directories;
}

/** The same keys as ranges that are ascending and disjoint. */
export function disjoint(ranges: readonly KeyRange[]): KeyRange[] {
  const parts: { start: ByteString; end: ByteString }[] = [];
  for (const { start, end } of ranges.toSorted((a, b) => (a.start < b.start ? -1 : 1))) {
    const last = parts.at(-1);
    if (last === undefined || (last.end !== "" && last.end < start)) parts.push({ start, end });
    else if (last.end !== "" && (end === "" || end > last.end)) last.end = end;
  }
  return parts;
}

/** The bytes of all `versions`. */
export function bytesOf(versions: readonly Version[]): number {
  return versions.reduce((sum, { bytes }) => sum + bytes, 0);
}
