// A member with a data directory on a faked macOS, on a faked Alpine, and on a real Node for musl.

import assert from "node:assert/strict";
import { closeSync, globSync, openSync } from "node:fs";
import path from "node:path";
import { Client } from "../../src/client/index.ts";
import type { LockKind } from "../../src/platform/disk.ts";
import { tryLock } from "../../src/platform/node/disk/lock.ts";
import { cleanEnv, Program, ROOT } from "../integration/program.ts";
import { ANY_PORT_URL, freePort } from "../integration/server-process.ts";
import type { Scenario } from "./scenario.ts";

/** A busy machine must not fail a request. */
const REQUEST_TIMEOUT_MS = 60_000;

/** A value of FAKE_SYSTEM; see fake-system.cjs. */
type Fake = "none" | `${"macos" | "alpine"}${"" | ",no-ffi"}`;

/** Whether a process on plain Linux finds this lock held. etcd takes the same kinds of lock. */
function isHeld(file: string, kind: LockKind): boolean {
  const fd = openSync(file, "r+");
  try {
    return !tryLock(fd, kind, file);
  } finally {
    closeSync(fd);
  }
}

function environmentOf(fake: Fake): NodeJS.ProcessEnv {
  const preload = path.join(import.meta.dirname, "fake-system.cjs");
  return cleanEnv({ PATH: "/nowhere", FAKE_SYSTEM: fake, NODE_OPTIONS: `--require "${preload}"` });
}

/**
 * A member starts, locks its files, keeps a second member out, and has its data after a kill.
 * @param locks The kinds of lock that it must hold on its database and on its WAL.
 */
async function useDataDirectory(
  node: string,
  fake: Fake,
  dir: string,
  locks: { readonly db: LockKind; readonly wal: LockKind },
): Promise<void> {
  const env = environmentOf(fake);
  const dataDir = path.join(dir, "data");
  const url = `http://127.0.0.1:${await freePort()}`;
  const programs: Program[] = [];
  const start = (clientUrl: string): Program => {
    const flags = [`--data-dir=${dataDir}`, `--listen-peer-urls=${ANY_PORT_URL}`];
    flags.push(`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${url}`);
    programs.push(new Program([node, path.join(ROOT, "scripts/start.cjs"), ...flags], env, dir));
    return programs.at(-1)!;
  };
  const client = new Client({ endpoints: url, timeoutMs: REQUEST_TIMEOUT_MS });
  try {
    const first = start(url);
    await first.saw(/ready to serve client/);
    await client.kv.put("a", "1");
    assert.ok(isHeld(path.join(dataDir, "member/snap/db"), locks.db), "the database is locked");
    assert.ok(isHeld(globSync(`${dataDir}/member/wal/*.wal`)[0]!, locks.wal), "the WAL is locked");
    const second = start(ANY_PORT_URL);
    await second.saw(/another process/);
    second.kill("SIGKILL");
    await second.exited;
    first.kill("SIGKILL");
    await first.exited;
    await start(url).saw(/ready to serve client/);
    assert.equal((await client.kv.range("a")).count, 1);
  } finally {
    client.close();
    for (const program of programs) program.kill("SIGKILL");
    await Promise.all(programs.map((program) => program.exited));
  }
}

const AS_ON_LINUX = { db: "flock", wal: "record" } as const;
const AS_ON_MACOS = { db: "flock", wal: "flock" } as const;
/** The package takes an flock on a real macOS. The fake loads its library for Linux. */
const BY_THE_PACKAGE = { db: "record", wal: "record" } as const;

export const UNIX_SCENARIOS: readonly Scenario[] = [
  {
    name: "faked macOS: a data directory is locked through node:ffi",
    isInCi: true,
    run: ({ dir }) => useDataDirectory(process.execPath, "macos", dir, AS_ON_MACOS),
  },
  {
    name: "faked macOS, no node:ffi: a data directory is locked through the package",
    run: ({ dir }) => useDataDirectory(process.execPath, "macos,no-ffi", dir, BY_THE_PACKAGE),
  },
  {
    name: "faked Alpine: a data directory has the locks of Linux",
    run: ({ dir }) => useDataDirectory(process.execPath, "alpine", dir, AS_ON_LINUX),
  },
  {
    name: "faked Alpine with no way to lock: a member says so, and takes no weaker lock",
    isInCi: true,
    run: ({ dir }) =>
      assert.rejects(
        useDataDirectory(process.execPath, "alpine,no-ffi", dir, AS_ON_LINUX),
        /the program ended.*use a Node that has node:ffi/s,
      ),
  },
  {
    name: "real musl: a data directory has the locks of Linux",
    whyNot: ({ muslNode }) => (muslNode === undefined ? "needs --musl-node" : undefined),
    run: ({ dir, muslNode }) => useDataDirectory(muslNode!, "alpine", dir, AS_ON_LINUX),
  },
  {
    name: "real musl, without the files of Alpine: a data directory has the locks of Linux",
    whyNot: ({ muslNode }) => (muslNode === undefined ? "needs --musl-node" : undefined),
    run: ({ dir, muslNode }) => useDataDirectory(muslNode!, "none", dir, AS_ON_LINUX),
  },
];
