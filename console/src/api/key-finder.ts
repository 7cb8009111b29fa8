/** Finds the keys of one kind anywhere below a prefix, and follows them with a watch. */
import { type ByteString, covers, type KeyRange, prefixRange, singleKey } from "../lib/bytes.ts";
import { readableParts, readableRanges } from "./auth.ts";
import { Code, hasCode, mapCalls } from "./gateway.ts";
import { decodeKv, type Kv, range } from "./kv.ts";
import { keepWatching, watch, type WatchEvent } from "./watch.ts";

/** Names in one read. The member counts the rest of the range for each, so pages are large. */
const PAGE_KEYS = 10_000;
/** Neighbouring keys whose values are read in one call. */
const RUN_KEYS_MAX = 200;
/** Keys whose values are read although their names prove nothing. */
const GUESSES_MAX = 5000;
/** Bounds the memory of the tab. */
const FOUND_MAX = 20_000;
/** A key can consist of a million slashes. */
const FOLDER_DEPTH_MAX = 32;

/** Whether a key may be of the kind, judged by its name. */
export type Guess = (key: ByteString) => "likely" | "possible" | "no";

export interface KeyKind {
  /** Called after the revision of the scan is chosen. */
  guess(): Promise<Guess>;
  matches(kv: Kv): boolean;
}

/** The keys of a kind at one revision. */
export class FoundKeys {
  readonly kvs = new Map<ByteString, Kv>();
  /** The ranges that were searched. */
  readonly ranges: readonly KeyRange[];
  /** True if a limit was reached, so that keys may be missing. */
  isPartial = false;
  /** The number of keys of any kind below each folder. */
  readonly #counts = new Map<ByteString, number>();

  constructor(ranges: readonly KeyRange[]) {
    this.ranges = ranges;
  }

  /** The number of keys of any kind below `folder`; undefined unless all of it was searched. */
  countBelow(folder: ByteString): number | undefined {
    return covers(this.ranges, prefixRange(folder)) ? (this.#counts.get(folder) ?? 0) : undefined;
  }

  /** Notes that a key of any kind was created or deleted. */
  count(key: ByteString, change: 1 | -1): void {
    let end = key.indexOf("/");
    for (let depth = 0; end >= 0 && depth < FOLDER_DEPTH_MAX; depth++) {
      const folder = key.slice(0, end + 1);
      const count = (this.#counts.get(folder) ?? 0) + change;
      if (count === 0) this.#counts.delete(folder);
      else this.#counts.set(folder, count);
      end = key.indexOf("/", end + 1);
    }
  }

  add(kv: Kv): void {
    if (this.kvs.size < FOUND_MAX) this.kvs.set(kv.key, kv);
    else this.isPartial = true;
  }
}

/** The ranges that hold exactly the wanted keys of a sorted list. */
function runsOf(kvs: readonly Kv[], isWanted: (key: ByteString) => boolean): KeyRange[] {
  const runs: { start: ByteString; end: ByteString }[] = [];
  let length = 0;
  for (const { key } of kvs) {
    length = isWanted(key) ? (length % RUN_KEYS_MAX) + 1 : 0;
    if (length === 1) runs.push(singleKey(key));
    else if (length > 1) runs.at(-1)!.end = singleKey(key).end;
  }
  return runs;
}

/** Reads all names once, and only the values that may be of the kind. Then it only watches. */
export class KeyFinder {
  /** Undefined until a scan is complete. */
  data: FoundKeys | undefined;
  error: Error | undefined;
  /** Grows whenever `data` or `error` may have changed. */
  version = 0;
  readonly #prefix: ByteString;
  readonly #kind: KeyKind;
  readonly #next = new Map<ByteString, number>();

  constructor(prefix: ByteString, kind: KeyKind) {
    this.#prefix = prefix;
    this.#kind = kind;
  }

  /** Keeps `data` current until `signal`. A later call goes on from there. */
  run(signal: AbortSignal): Promise<void> {
    const attempt = async (): Promise<void> => {
      const found = (this.data ??= await this.#scan(signal));
      this.version += 1;
      await watch(found.ranges, this.#next, signal, (events) => this.#apply(found, events));
    };
    return keepWatching(signal, attempt, (error) => {
      if (hasCode(error, Code.range)) this.data = undefined;
      else this.error = error;
      this.version += 1;
    });
  }

  async #scan(signal: AbortSignal): Promise<FoundKeys> {
    const found = new FoundKeys(readableParts(prefixRange(this.#prefix), await readableRanges()));
    const { revision } = await range(found.ranges[0]!, { count_only: true });
    const guess = await this.#kind.guess();
    let guesses = 0;
    const isWanted = (key: ByteString): boolean => {
      const verdict = guess(key);
      return verdict === "likely" || (verdict === "possible" && ++guesses <= GUESSES_MAX);
    };
    const readValues = async (run: KeyRange): Promise<void> => {
      if (signal.aborted || found.isPartial) return;
      const { kvs } = await range(run, { revision });
      for (const kv of kvs) if (this.#kind.matches(kv)) found.add(kv);
    };
    for (let rest of found.ranges) {
      for (;;) {
        const { kvs, count } = await range(rest, { revision, keys_only: true, limit: PAGE_KEYS });
        for (const { key } of kvs) found.count(key, 1);
        await mapCalls(runsOf(kvs, isWanted), readValues);
        signal.throwIfAborted();
        if (count <= kvs.length) break;
        rest = { start: singleKey(kvs.at(-1)!.key).end, end: rest.end };
      }
    }
    found.isPartial ||= guesses > GUESSES_MAX;
    for (const { start } of found.ranges) this.#next.set(start, revision + 1);
    return found;
  }

  #apply(found: FoundKeys, events: readonly WatchEvent[]): void {
    for (const event of events) {
      const kv = decodeKv(event.kv);
      const isDeleted = event.type === "DELETE";
      if (isDeleted || kv.version === 1) found.count(kv.key, isDeleted ? -1 : 1);
      found.kvs.delete(kv.key);
      if (!isDeleted && this.#kind.matches(kv)) found.add(kv);
    }
    this.error = undefined;
    this.version += 1;
  }
}
