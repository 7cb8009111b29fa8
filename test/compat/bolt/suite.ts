import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { crc32cUpdate } from "../../../src/base/crc32c.ts";
import { Prng } from "../../../src/base/prng.ts";
import { toHex } from "../../../src/base/testing/bytes.ts";
import { Client } from "../../../src/client/index.ts";
import { NodeDisk } from "../../../src/platform/node/disk.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import { checkDatabase } from "../../../src/storage/bolt/pages/check.ts";
import { openBolt } from "../../../src/storage/bolt/tree/bolt-backend.ts";
import { BoltReader } from "../../../src/storage/bolt/tree/reader.ts";
import { contentOf, RandomWriter } from "../../../src/storage/testing/random-writer.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { variantsFor } from "../../sample.ts";
import { startServer } from "../ctl/servers.ts";
import type { RunningServer } from "../ctl/servers.ts";
import { withServer } from "../handover/programs.ts";
import { defragmentAndCheck, killAndCheck } from "./defragment.ts";
import { requestAndCheck } from "./requests.ts";
import { DEBIAN_VERSION, oraclePath } from "../oracles/oracles.ts";
import { type WriteMix, writeAtRandom } from "../random-writes.ts";

const VERSIONS = [DEBIAN_VERSION, "3.5", "3.6", "3.7"] as const;
const SIZES = {
  ci: { rounds: 1, steps: 1500, files: 1, batches: 60, kills: 12, requests: 10_000, stages: 2 },
  full: {
    rounds: 5,
    steps: 60_000,
    files: 40,
    batches: 500,
    kills: 300,
    requests: 1_000_000,
    stages: 10,
  },
} as const;
/** Number of commits between two checks of a file that Skein writes. */
const CHECK_EVERY = 10;
/** Most writes in one commit. */
const OPS_MAX = 2000;
/** One value in 100 is large and takes several pages. */
const WRITES: WriteMix = {
  keys: 400,
  largeValueBytes: 70_000,
  largeOneIn: 200,
  anySizeChance: 0.005,
  atOnce: 64,
};

/**
 * Compares Skein's database files with etcd's.
 *
 * Skein reads files that etcd wrote. All keys, revisions, leases, users and roles must be there,
 * and the hash of the key bucket must be the one that etcd reported. After a `kill -9`, keys and
 * hash are compared at the file's last revision. Skein's check of the file and bbolt's must both
 * find no problem.
 *
 * bbolt's check must also accept the files that Skein writes: after every few commits, while a file
 * is being defragmented, and after a `kill -9` during that; and the file of a server after random
 * puts, deletes and compactions, a million in the full run.
 *
 * The arguments `requests`, `files`, `kills` and `etcd` run only those parts.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { rounds, steps, files, batches, kills, requests, stages } = SIZES[size];
  const isWanted = (part: string): boolean => args.length === 0 || args.includes(part);
  let passed = 0;
  let failed = 0;
  const runCase = async (name: string, work: () => Promise<string>): Promise<void> => {
    try {
      console.log(`${name}: ${await work()}`);
      passed += 1;
    } catch (error) {
      console.log(`${name}: FAILED`, error);
      failed += 1;
    }
  };
  if (isWanted("requests")) {
    await runCase("random requests", () => requestAndCheck(seed, requests, stages));
  }
  for (let file = 0; isWanted("files") && file < files; file += 1) {
    await runCase(`our file ${file}`, () => writeAndCheck(seed + file, batches));
    await runCase(`defragmented file ${file}`, () => defragmentAndCheck(seed + file));
  }
  if (isWanted("kills")) {
    await runCase("killed in defragmentation", () => killAndCheck(seed, kills));
  }
  for (let round = 0; isWanted("etcd") && round < rounds; round += 1) {
    for (const version of variantsFor(VERSIONS, { seed, size })) {
      for (const end of ["stop", "kill"] as const) {
        const name = `etcd ${version}, ${end}, round ${round}`;
        await runCase(name, () => scenario({ version, end, steps, seed: seed + round }));
      }
    }
  }
  return { passed, failed };
}

interface Scenario {
  readonly version: string;
  readonly end: "stop" | "kill";
  readonly steps: number;
  readonly seed: number;
}

async function scenario({ version, end, steps, seed }: Scenario): Promise<string> {
  const command = oraclePath("etcd", version);
  if (command === undefined) throw new Error(`etcd ${version} is missing: npm run oracles`);
  const dir = mkdtempSync(path.join(tmpdir(), "bolt-"));
  try {
    const dataDir = path.join(dir, "data");
    const etcd = { label: `etcd ${version}`, command, prefix: [] };
    const server = await startServer(etcd, ["--log-level=error"], dataDir);
    const expected = await fill(server, version, { steps, prng: new Prng(seed) });
    await server[end]();
    const found = inspect(path.join(dataDir, "member", "snap", "db"));
    const { revision } = found;
    if (end === "stop") {
      expectSameKeys(found, expected);
      expectEqual("users", found.users.join(), expected.users.join());
      expectEqual("roles", found.roles.join(), expected.roles.join());
      expectEqual("leases", found.leases, 1);
    } else {
      // A killed etcd has its last writes only in the log, so the file may hold an earlier state.
      // What that was, etcd tells when it runs again.
      if (revision === 1 || revision > expected.revision) {
        throw new Error(`revision ${revision} is not from 2 to ${expected.revision}`);
      }
      expectSameKeys(found, await withServer(etcd, dataDir, (again) => keysAt(again, revision)));
    }
    return found.summary;
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** The keys at one revision. */
interface Keys {
  readonly kvs: ReadonlyMap<string, { readonly modRevision: number; readonly value: string }>;
  readonly revision: number;
  /** Hash of the key bucket at `revision`. Nothing was compacted before. */
  readonly hash: number;
}

/** What etcd reported about its data before it ended. */
interface Expected extends Keys {
  readonly users: readonly string[];
  readonly roles: readonly string[];
}

/** What Skein reads in etcd's file. */
interface Found extends Expected {
  readonly leases: number;
  readonly summary: string;
}

async function fill(
  server: RunningServer,
  version: string,
  load: { readonly steps: number; readonly prng: Prng },
): Promise<Expected> {
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
  try {
    await writeAtRandom(client, load.prng, load.steps, WRITES);
    const ctl = (...args: string[]): string =>
      execFileSync(oraclePath("etcdctl", version)!, ["--endpoints", server.endpoint, ...args], {
        env: version === DEBIAN_VERSION ? { ...process.env, ETCDCTL_API: "3" } : process.env,
        encoding: "utf8",
      });
    const users = ["alice", "bob"];
    for (const name of users) ctl("user", "add", `${name}:secret`);
    ctl("role", "add", "reader");
    ctl("lease", "grant", "600");
    return { ...(await keysAt(server, 0)), users, roles: ["reader"] };
  } finally {
    client.close();
  }
}

/** Asks etcd for its keys and their hash at `revision`; 0 is the newest. */
async function keysAt(server: RunningServer, revision: number): Promise<Keys> {
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
  try {
    const { kvs, header } = await client.kv.range("\0", { rangeEnd: "\0", revision });
    const { hash } = await client.maintenance.hashKv({ revision });
    return {
      kvs: new Map(
        kvs.map(({ key, modRevision, value }) => [
          toHex(key),
          { modRevision, value: toHex(value) },
        ]),
      ),
      revision: revision === 0 ? header.revision : revision,
      hash,
    };
  } finally {
    client.close();
  }
}

/** @throws Error naming the first difference. */
function expectSameKeys(found: Keys, wanted: Keys): void {
  expectEqual("last revision", found.revision, wanted.revision);
  expectEqual("hash", found.hash, wanted.hash);
  expectEqual("keys", JSON.stringify([...found.kvs]), JSON.stringify([...wanted.kvs]));
}

/** Reads a file that etcd left. @throws Error when our check or bbolt's finds a problem. */
function inspect(file: string): Found {
  const disk = new NodeDisk();
  const id = disk.openSync(file, {});
  const reader = new BoltReader(disk, id, file);
  const report = checkDatabase(reader.pages);
  expectEqual("our check", report.problems.join("; "), "");
  const bbolt = execFileSync(oraclePath("bbolt")!, ["check", file], { encoding: "utf8" });
  expectEqual("bbolt's check", bbolt.trim(), "OK");
  const { kvs, last, hash, changes } = fold(reader);
  const users = namesIn(reader, "authUsers");
  const roles = namesIn(reader, "authRoles");
  const leases = namesIn(reader, "lease").length;
  // Also ends its thread: a full run would leave a thousand of them.
  disk.close(() => {});
  const { pages, treePages } = report;
  const summary = `${changes} changes, ${kvs.size} keys, ${treePages} of ${pages} pages`;
  return { kvs, revision: last, hash, users, roles, leases, summary };
}

/**
 * Writes at random to a file of Skein's and lets bbolt check it every few commits, after which it
 * is opened again. @throws Error when bbolt finds a problem or the content has changed.
 */
async function writeAndCheck(seed: number, batches: number): Promise<string> {
  const dir = mkdtempSync(path.join(tmpdir(), "bolt-"));
  const file = path.join(dir, "db");
  const disk = new NodeDisk();
  const fail = (error: Error): never => {
    throw error;
  };
  try {
    const writer = new RandomWriter(seed);
    let backend = openBolt({ disk, path: file, onFailure: fail });
    let checks = 0;
    for (let batch = 1; batch <= batches; batch += 1) {
      writer.unrecordedBatch(backend, OPS_MAX);
      if (batch % CHECK_EVERY !== 0) continue;
      const state = contentOf(backend);
      while (!backend.isIdle) await new Promise((next) => setImmediate(next));
      backend.close();
      const bbolt = execFileSync(oraclePath("bbolt")!, ["check", file], { encoding: "utf8" });
      expectEqual("bbolt's check", bbolt.trim(), "OK");
      checks += 1;
      backend = openBolt({ disk, path: file, onFailure: fail });
      expectEqual("content", contentOf(backend), state);
    }
    const size = backend.sizeBytes;
    backend.close();
    return `${batches} commits, ${checks} checks, ${size} bytes`;
  } finally {
    await new Promise<void>((closed) => disk.close(closed));
    rmSync(dir, { recursive: true, force: true });
  }
}

/**
 * Goes through all changes in the key bucket. Returns the keys that exist after the last one, and
 * the hash over all changes as etcd computes it.
 */
function fold(reader: BoltReader) {
  const kvs = new Map<string, { modRevision: number; value: string }>();
  const cursor = reader.changes();
  const tree = reader.tree("key");
  let hash = crc32cUpdate(0, Buffer.from("key"), 0, 3);
  let last = 1;
  let changes = 0;
  for (; cursor.next() && tree.next(); changes += 1) {
    hash = crc32cUpdate(hash, tree.key.bytes, tree.key.start, tree.key.end);
    hash = crc32cUpdate(hash, tree.value.bytes, tree.value.start, tree.value.end);
    const { bytes, start, end } = cursor.value;
    const { key, value, modRevision } = decodeKeyValue(bytes, start, end);
    last = cursor.main;
    if (cursor.isTombstone) kvs.delete(toHex(key));
    else kvs.set(toHex(key), { modRevision, value: toHex(value) });
  }
  const inOrder = [...kvs].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return { kvs: new Map(inOrder), last, hash, changes };
}

function namesIn(reader: BoltReader, bucket: string): readonly string[] {
  const tree = reader.tree(bucket);
  const names: string[] = [];
  while (tree.next()) {
    names.push(Buffer.from(tree.key.bytes.subarray(tree.key.start, tree.key.end)).toString());
  }
  return names;
}

function expectEqual(what: string, found: string | number, wanted: string | number): void {
  if (found === wanted) return;
  const short = (value: string | number): string => String(value).slice(0, 300);
  throw new Error(`${what}: found ${short(found)}, wanted ${short(wanted)}`);
}
