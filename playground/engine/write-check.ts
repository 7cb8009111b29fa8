import { type Client, EtcdError, type KeyValue } from "../../src/client/index.ts";
import type { Verdicts } from "../shared/view.ts";

export const WRITER_PREFIX = "writer/";
/** The newest writes are read again in each round, because a later fault could take them back. */
const REREAD_WRITES = 40;
const READ = { timeoutMs: 3000 };

/** A put that the cluster has acknowledged. No two puts have the same value. */
export interface Write {
  readonly key: string;
  readonly value: string;
  readonly revision: number;
}

/**
 * Reads acknowledged writes back from the cluster.
 *
 * Invariant: a write is forgotten only right after a linearizable read has judged it.
 */
export class WriteCheck {
  readonly verdicts: Verdicts = { found: 0, missing: 0, changed: 0, unknown: 0 };
  /** True if the latest round could not read. */
  isBlocked = false;
  /** The writes of the next round, oldest first, and whether each was found before. */
  readonly #writes = new Map<Write, boolean>();
  readonly #kv: Client["kv"];
  readonly #isOwnValue: (kv: KeyValue) => boolean;

  /** `isOwnValue` tells the writer's later puts from the visitor's. */
  constructor(client: Client, isOwnValue: (kv: KeyValue) => boolean) {
    this.#kv = client.kv;
    this.#isOwnValue = isOwnValue;
  }

  /** The number of writes that are remembered. */
  get size(): number {
    return this.#writes.size;
  }

  add(write: Write): void {
    this.#writes.set(write, false);
  }

  /** Judges the writes that are acknowledged so far. Without a quorum, they stay as they are. */
  async round(): Promise<void> {
    const writes = [...this.#writes.keys()];
    if (writes.length === 0) return;
    try {
      const current = await this.#kv.getAll(WRITER_PREFIX, READ);
      const byKey = new Map(current.map((kv) => [kv.keyText(), kv]));
      const verdicts = await Promise.all(
        writes.map((each) => this.#judge(each, byKey.get(each.key))),
      );
      for (const [at, write] of writes.entries()) {
        if (this.#writes.get(write) === true) this.verdicts.found -= 1;
        this.verdicts[verdicts[at]] += 1;
        const isKept = verdicts[at] === "found" && at >= writes.length - REREAD_WRITES;
        if (isKept) this.#writes.set(write, true);
        else this.#writes.delete(write);
      }
      this.isBlocked = false;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      this.isBlocked = true;
    }
  }

  /** If the key has changed since the write, the history says whether the write was there. */
  async #judge(write: Write, current: KeyValue | undefined): Promise<keyof Verdicts> {
    if (isWrite(current, write)) return "found";
    try {
      const then = await this.#kv.get(write.key, { ...READ, revision: write.revision });
      if (!isWrite(then, write)) return "missing";
    } catch (error) {
      if (error instanceof EtcdError && error.code === "FutureRev") return "missing";
      if (error instanceof EtcdError && error.code === "Compacted") return "unknown";
      throw error;
    }
    // The history has the write, so the present must have it or something later.
    if (current !== undefined && current.modRevision <= write.revision) return "missing";
    return current !== undefined && this.#isOwnValue(current) ? "found" : "changed";
  }
}

function isWrite(kv: KeyValue | null | undefined, { value, revision }: Write): boolean {
  return kv?.modRevision === revision && kv.text() === value;
}
