import { cpSync, rmSync } from "node:fs";
import { crc32 } from "node:zlib";
import { Client } from "../../../src/client/index.ts";
import type { ServerProgram } from "../ctl/servers.ts";
import { withServer } from "./programs.ts";

/** The data that a server reports. */
export interface ServerData {
  readonly revision: number;
  /** For each key its revisions, version, lease and value, in one line. */
  readonly kvs: ReadonlyMap<string, string>;
  readonly hash: number;
  readonly compactRevision: number;
}

/** Puts during which a server was killed: each of a new key, with the key as its value. */
export interface Burst {
  /** The keys with the revisions that the answers named. */
  readonly acknowledged: ReadonlyMap<string, number>;
  readonly unanswered: ReadonlySet<string>;
}

/** Asks a server for all its keys, and for the hash at their revision. */
export async function holding(client: Client): Promise<ServerData> {
  const { kvs, header } = await client.kv.range("\0", { rangeEnd: "\0" });
  const { revision } = header;
  const { hash, compactRevision } = await client.maintenance.hashKv({ revision });
  const lines = new Map<string, string>();
  for (const { key, value, createRevision, modRevision, version, lease } of kvs) {
    const line = [createRevision, modRevision, version, lease, hashOf(value)].join();
    lines.set(Buffer.from(key).toString("latin1"), line);
  }
  return { revision, kvs: lines, hash, compactRevision };
}

/** @throws Error with the first difference between what was left and what `who` has found. */
export function expectSame(left: ServerData, found: ServerData, who: string): void {
  const expect = (what: string, is: unknown, was: unknown): void => {
    if (is !== was) throw new Error(`${who}, ${what}: ${String(is)} instead of ${String(was)}`);
  };
  for (const [key, line] of left.kvs) expect(key, found.kvs.get(key), line);
  expect("number of keys", found.kvs.size, left.kvs.size);
  for (const field of ["revision", "hash", "compactRevision"] as const) {
    expect(field, found[field], left[field]);
  }
}

/**
 * Starts the program that was killed on a copy of its directory, and returns what it holds: the
 * other program has to find exactly that in the original.
 * @throws Error unless it is what the program held `before` and the puts of the burst.
 */
export async function recovered(
  program: ServerProgram,
  dataDir: string,
  before: ServerData,
  burst: Burst,
): Promise<ServerData> {
  const copy = `${dataDir}.killed`;
  cpSync(dataDir, copy, { recursive: true });
  const found = await withServer(program, copy, async ({ endpoint }) => {
    const client = new Client({ endpoints: [endpoint], timeoutMs: 60_000 });
    try {
      const now = await holding(client);
      const { hash } = await client.maintenance.hashKv({ revision: before.revision });
      expectSame(
        withBurst(before, burst, now),
        { ...now, hash },
        `${program.label} after its kill`,
      );
      return now;
    } finally {
      client.close();
    }
  });
  rmSync(copy, { recursive: true });
  return found;
}

/** Adds the acknowledged puts, and those without an answer that have taken effect in `found`. */
function withBurst(before: ServerData, burst: Burst, found: ServerData): ServerData {
  const kvs = new Map(before.kvs);
  const add = (key: string, revision: number): void =>
    void kvs.set(key, [revision, revision, 1, 0, hashOf(Buffer.from(key))].join());
  for (const [key, revision] of burst.acknowledged) add(key, revision);
  for (const key of burst.unanswered) {
    const line = found.kvs.get(key);
    if (line !== undefined) add(key, Number.parseInt(line, 10));
  }
  return { ...before, kvs, revision: before.revision + kvs.size - before.kvs.size };
}

function hashOf(value: Uint8Array): string {
  return `${value.length}:${crc32(value)}`;
}
