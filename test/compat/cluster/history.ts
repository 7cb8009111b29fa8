/** Records what clients see of puts and gets, and lets Porcupine judge it. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { promisify } from "node:util";
import { type Client, EtcdError } from "../../../src/client/index.ts";
import { oraclePath } from "../oracles/oracles.ts";

/** The end of a put whose outcome is unknown. It may take effect at any later time. */
const NEVER_US = Number.MAX_SAFE_INTEGER;

/** A client that makes one call at a time. `member` says where its calls go. */
export interface Caller {
  readonly id: number;
  readonly member: string;
  readonly client: Client;
}

/** One call, as `../oracles/porcupine` reads it. An absent key has the value "". */
export interface Operation {
  readonly client: number;
  readonly member: string;
  readonly kind: "put" | "get";
  readonly key: string;
  readonly value: string;
  readonly startUs: number;
  readonly endUs: number;
}

/** The clock of all operations. */
export function nowUs(): number {
  return Math.round(performance.now() * 1000);
}

/** The calls on keys that nobody else writes. Each put has a value of its own. */
export class History {
  readonly #answered: Operation[] = [];
  readonly #inDoubt: Operation[] = [];
  #puts = 0;

  /** The calls that have succeeded. */
  get answered(): readonly Operation[] {
    return this.#answered;
  }

  async put({ id, member, client }: Caller, key: string): Promise<void> {
    const value = String(++this.#puts);
    const call = { client: id, member, kind: "put", key, value, startUs: nowUs() } as const;
    try {
      await client.kv.put(key, value);
      this.#answered.push({ ...call, endUs: nowUs() });
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (error.mayHaveApplied) this.#inDoubt.push({ ...call, endUs: NEVER_US });
    }
  }

  async get({ id, member, client }: Caller, key: string, serializable: boolean): Promise<void> {
    const call = { client: id, member, kind: "get", key, startUs: nowUs() } as const;
    try {
      const value = (await client.kv.getText(key, { serializable })) ?? "";
      this.#answered.push({ ...call, value, endUs: nowUs() });
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
    }
  }

  /**
   * Porcupine's verdict: "Ok", "Illegal" or "Unknown". It writes the history to `STEM.json`, and
   * a picture of an illegal one to `STEM.html`.
   */
  async judge(stem: string): Promise<string> {
    // A put in doubt that nobody has read fits at the end of any order, and only slows the search.
    const seen = new Set(this.#answered.map(({ value }) => value));
    const observed = this.#inDoubt.filter(({ value }) => seen.has(value));
    const json = JSON.stringify([...this.#answered, ...observed]);
    writeFileSync(`${stem}.json`, json);
    const run = promisify(execFile)(oraclePath("porcupine")!, [`${stem}.html`]);
    run.child.stdin!.end(json);
    return (await run).stdout.trim();
  }
}
