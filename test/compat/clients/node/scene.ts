import { once } from "node:events";
import type { EventEmitter } from "node:events";
import { Etcd3, type Namespace } from "etcd3";

/** What a case gets: a client, and a part of the key space that no other case uses. */
export interface Scene {
  readonly endpoint: string;
  readonly etcd: Etcd3;
  readonly keys: Namespace;
  /** The prefix of all keys that are written through `keys`. */
  readonly prefix: string;
}

/**
 * A test case. Its name lists the methods it covers and what is special about it: `Lease.grant,
 * Lease.revoke: what is special`.
 */
export interface ClientCase {
  readonly name: string;
  readonly run: (scene: Scene) => Promise<void>;
}

/** A case that takes longer than this counts as hanging. */
const CASE_LIMIT_MS = 120_000;

/**
 * Runs cases one after another and returns a line for each: `ok …`, `unserved …` or `FAIL …: why`.
 */
export async function play(endpoint: string, cases: readonly ClientCase[]): Promise<string[]> {
  const lines: string[] = [];
  for (const { name, run } of cases) {
    // A new client for each case, since after some errors this client refuses all calls for a
    // while.
    const etcd = new Etcd3({ hosts: `http://${endpoint}` });
    const prefix = `interop/node/${name}/`;
    const scene = { endpoint, etcd, keys: etcd.namespace(prefix), prefix };
    lines.push(await runCase(name, () => run(scene)));
    etcd.close();
  }
  return lines;
}

/** Runs one case and returns its line. */
export async function runCase(name: string, run: () => Promise<void>): Promise<string> {
  const { promise: late, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(new Error("it hangs")), CASE_LIMIT_MS);
  try {
    await Promise.race([run(), late]);
    return `ok ${name}`;
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error);
    if (text.includes("UNIMPLEMENTED")) return `unserved ${name}`;
    return `FAIL ${name}: ${text.replaceAll("\n", " ")}`;
  } finally {
    clearTimeout(timer);
  }
}

/** Waits for the emitter's next event of this name and returns its first argument. */
export async function next<T>(emitter: EventEmitter, event: string): Promise<T> {
  const [value] = (await once(emitter, event)) as [T];
  return value;
}
