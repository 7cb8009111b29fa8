import { bytesToKeyText, compareBytes } from "../../base/text.ts";
import { prefixEnd, toBytes } from "../keys.ts";
import { compare, ops } from "../ops.ts";
import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import { pause } from "../transport/pause.ts";
import type { Bytes, KeyValue, OpResult, RangeOptions, ResponseHeader } from "../types.ts";
import type { ClientView } from "../view.ts";
import { WatchCompactedError } from "../watch.ts";
import { NotOwnerError, Place } from "./ownership.ts";
import type { Session } from "./session.ts";
import { resumingWatch } from "./resuming-watch.ts";
import { orAborted, within } from "../transport/within.ts";
import { retry } from "./retry.ts";

const HEX = 16;
const NONE = new Uint8Array(0);
/**
 * A member gives up a request after some seconds (7 by default), and its connection to the leader
 * after 5 s of silence. A write that was sent longer ago than this has happened, or never will.
 */
const LATE_MS = 15_000;

/** The key of a prefix that was created first: its session is the owner. */
export const FIRST: RangeOptions = {
  prefix: true,
  sortTarget: "create",
  sortOrder: "ascend",
  limit: 1,
};

/** The queue as it is after the session's key was written, or was not. */
interface Standing {
  readonly header: ResponseHeader;
  /** The key's create revision; 0: it does not exist. */
  readonly revision: number;
  readonly isFirst: boolean;
  readonly value: Uint8Array;
}

/** The first place and the answer that told of it. */
export interface Entry {
  readonly place: Place;
  readonly header: ResponseHeader;
}

/**
 * Sessions that want the same lock or election stand in line: each has a key `NAME/LEASE` (the
 * lease in hex), and the owner is the one whose key was created first. Keys and order are those of
 * etcd's Go client, so that both can share a line.
 */
export class Line {
  readonly #client: ClientView;
  readonly #session: Session;
  readonly #prefix: string;
  readonly #key: string;
  /** The key with the client's prefix, for `Turns`. */
  readonly #turn: string;

  constructor(client: ClientView, session: Session, name: string) {
    this.#client = client;
    this.#session = session;
    this.#prefix = `${name}/`;
    this.#key = this.#prefix + session.id.toString(HEX);
    this.#turn = bytesToKeyText(client.prefix) + bytesToKeyText(toBytes(this.#key));
  }

  /** Resolves when the session is the first. A caller that gave up leaves no key behind. */
  enter(value: Bytes, options: CallOptions): Promise<Entry> {
    return this.#within(options, async (signal) => {
      await this.#session.turns.take(this.#turn, signal);
      const writing = this.#write(value, [compare.createRevision(this.#key, "=", 0)]);
      return this.#orWithdraw(writing, async () => {
        const { header, revision, isFirst, value: old } = await orAborted(writing, signal);
        const first = isFirst ? header : await this.#untilFirst(revision, signal);
        const entry = this.#entry(revision, first);
        // A session that was taken over may have stood in line before, with another value.
        if (compareBytes(old, toBytes(value)) !== 0) await entry.place.put(value, signal);
        return entry;
      });
    });
  }

  /** The first place if nobody stands in line, else null; then nothing is written. */
  tryEnter(value: Bytes, options: CallOptions): Promise<Entry | null> {
    return this.#within(options, async (signal) => {
      if (!this.#session.turns.tryTake(this.#turn)) return null;
      const nobody = compare.createRevision(this.#prefix, "=", 0);
      const writing = this.#write(value, [compare.withRange(nobody, prefixEnd(this.#prefix))]);
      return this.#orWithdraw(writing, async () => {
        const { header, revision, isFirst } = await orAborted(writing, signal);
        if (isFirst) return this.#entry(revision, header);
        if (revision > 0) void this.#withdraw();
        else this.#session.turns.finish(this.#turn);
        return null;
      });
    });
  }

  #within<T>(options: CallOptions, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { platform } = this.#client;
    return within({ ...options, platform, over: this.#session.signal }, work);
  }

  #entry(revision: number, header: ResponseHeader): Entry {
    const onLeft = (): void => this.#session.turns.finish(this.#turn);
    const key = { key: this.#key, revision };
    return { header, place: new Place(this.#client, this.#session, key, onLeft) };
  }

  /**
   * Writes the key if the conditions hold, and finds out who is first. It may be repeated: then the
   * key exists already. Only the session's end stops it, so that its outcome is known.
   */
  async #write(value: Bytes, onlyIf: readonly Condition[]): Promise<Standing> {
    const { id, signal } = this.#session;
    const { kv, platform } = this.#client;
    const look = [ops.get(this.#key), ops.get(this.#prefix, { ...FIRST, keysOnly: true })];
    const put = ops.put(this.#key, value, { lease: id });
    const parts = { compare: onlyIf, success: [put, ...look], failure: look };
    let attempts = 0;
    const answer = await retry(platform, signal, (attempt) => {
      attempts += 1;
      return kv.runTxn(parts, { signal: attempt });
    });
    if (attempts > 1) void this.#sweep();
    const [own, first] = answer.responses.slice(-look.length).map(keyOf);
    const { createRevision: revision = 0, value: there = NONE } = own ?? {};
    const isFirst = revision === first?.createRevision;
    return { header: answer.header, revision, isFirst, value: there };
  }

  /**
   * Waits only for the session before this one: when an owner leaves, one session wakes up and not
   * all.
   */
  async #untilFirst(revision: number, signal: AbortSignal): Promise<ResponseHeader> {
    const { kv, platform } = this.#client;
    const before = { prefix: true, maxCreateRevision: revision - 1, keysOnly: true, limit: 1 };
    const success = [
      ops.get(this.#key, { keysOnly: true }),
      ops.get(this.#prefix, { ...before, sortTarget: "create", sortOrder: "descend" }),
    ];
    for (;;) {
      const { header, responses } = await retry(platform, signal, (attempt) =>
        kv.runTxn({ success }, { signal: attempt }),
      );
      const [own, next] = responses.map(keyOf);
      if (own?.createRevision !== revision) {
        throw new NotOwnerError(`${this.#key} was removed while it stood in line`);
      }
      if (next === undefined) return header;
      await this.#untilGone(next.key, header.revision + 1, signal);
    }
  }

  async #untilGone(key: Uint8Array, startRevision: number, signal: AbortSignal): Promise<void> {
    const options = { startRevision, without: ["put"], signal } as const;
    try {
      for await (const { events } of resumingWatch(this.#client, key, options)) {
        if (events.length > 0) return;
      }
    } catch (error) {
      // The next look at the queue tells.
      if (!(error instanceof WatchCompactedError)) throw error;
    }
  }

  async #orWithdraw<T>(writing: Promise<unknown>, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      // A deletion must not overtake the write that it takes back.
      const withdraw = (): Promise<void> => this.#withdraw();
      void writing.then(withdraw, withdraw);
      throw error;
    }
  }

  /**
   * An attempt without an answer may still be on its way through another member, and write the key
   * after the session has given up. The next one in this session that has the turn deletes it.
   */
  async #sweep(): Promise<void> {
    const { signal, turns } = this.#session;
    await pause(this.#client.platform, LATE_MS, signal);
    if (!signal.aborted && turns.tryTake(this.#turn)) await this.#withdraw();
  }

  /** Never rejects. The turn ends after it: the next one's key is the same. */
  async #withdraw(): Promise<void> {
    const { signal, turns } = this.#session;
    const { kv, platform } = this.#client;
    const remove = async (attempt: AbortSignal): Promise<void> => {
      const there = await kv.get(this.#key, { keysOnly: true, signal: attempt });
      if (there === null) return;
      // If this deletion arrives late, it does not touch the key of a later turn.
      const isSame = compare.createRevision(this.#key, "=", there.createRevision);
      const removal = { compare: [isSame], success: [ops.delete(this.#key)] };
      await kv.runTxn(removal, { signal: attempt });
    };
    await retry(platform, signal, remove).catch(() => {});
    turns.finish(this.#turn);
  }
}

function keyOf(answer: OpResult): KeyValue | undefined {
  return answer.kind === "range" ? answer.result.kvs[0] : undefined;
}
