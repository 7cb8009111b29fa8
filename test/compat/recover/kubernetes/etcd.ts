/** What real etcd, and an API server on top of it, make of a damaged directory or of a result. */
import { execFileSync } from "node:child_process";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, EtcdError } from "../../../../src/client/index.ts";
import { withTempDir } from "../../../integration/program.ts";
import { launchServer } from "../../ctl/servers.ts";
import { QUICK_START } from "../../handover/programs.ts";
import { oraclePath } from "../../oracles/oracles.ts";
import { type Files, readFiles, writeFiles } from "../files.ts";
import { programOf } from "../record.ts";
import type { Source } from "./sources.ts";

/** On some damaged files, etcd neither answers nor exits. */
const HANG_MS = 30_000;
/** A cycle of pages makes bbolt allocate without end. */
const MEMORY_LIMIT = `--data=${2 ** 31}`;
/** A kubelet has started etcd at least this often before anyone looks. */
const ATTEMPTS = 3;
/** An etcd that serves fewer keys is almost empty. A new cluster has more than 200. */
const FEW_KEYS = 100;
/** How long an API server works on an almost empty etcd before someone stops it. */
const UNNOTICED_MS = 10_000;
/** As in the commands that `recover` prints. */
const BUMP = ["--bump-revision=1000000000", "--mark-compacted"];

/** Starts etcd, lets `use` work with it, and kills it. Returns undefined if it does not start. */
async function withEtcd<T>(
  { record }: Source,
  dataDir: string,
  use: (client: Client, endpoint: string) => Promise<T>,
): Promise<T | undefined> {
  const { label, command, prefix } = programOf(record.writer);
  const limited = { label, command: "prlimit", prefix: [MEMORY_LIMIT, command, ...prefix] };
  const server = await launchServer(limited, QUICK_START, dataDir, HANG_MS);
  try {
    await server.ready;
  } catch {
    return undefined;
  }
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: HANG_MS });
  try {
    return await use(client, server.endpoint);
  } finally {
    client.close();
    await server.kill();
  }
}

/** A directory on which etcd has tried to start. */
export interface Restarted {
  readonly files: Files;
  readonly outcome: "does not start" | "starts" | "is almost empty, and an API server writes";
}

/**
 * Starts etcd again and again, as a kubelet does. If etcd is almost empty, an API server gets ready
 * on it, and begins a second history.
 */
export function restart(source: Source, files: Files): Promise<Restarted> {
  const { isEncrypted } = source;
  const serve = async (client: Client, endpoint: string): Promise<Restarted["outcome"]> => {
    const look = () => client.kv.range("", { prefix: true, countOnly: true });
    try {
      const before = await look();
      if (before.count >= FEW_KEYS || source.controlPlane === null) return "starts";
      const plane = await source.controlPlane();
      await plane.start({ endpoint, isEncrypted, compactionSeconds: 0 });
      await sleep(UNNOTICED_MS);
      await plane.stop();
      const hasWritten = (await look()).count > before.count;
      return hasWritten ? "is almost empty, and an API server writes" : "starts";
    } catch (error) {
      // etcd has found the damage only now, and has panicked.
      if (error instanceof EtcdError) return "starts";
      throw error;
    }
  };
  return withTempDir(async (dataDir) => {
    writeFiles(files, dataDir);
    let outcome: Restarted["outcome"] | undefined;
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      outcome ??= await withEtcd(source, dataDir, serve);
    }
    return { files: readFiles(dataDir, files), outcome: outcome ?? "does not start" };
  });
}

/**
 * Restores a snapshot with etcd's own tool, deletes the keys `removed`, and starts an API server.
 * Returns why that does not get ready or cannot list a kind, or null if all is well.
 */
export async function failureOfKubernetes(
  source: Source,
  snapshot: string,
  removed: readonly string[] = [],
): Promise<string | null> {
  const { record, isEncrypted } = source;
  const plane = await source.controlPlane!();
  const examine = async (client: Client, endpoint: string): Promise<string | null> => {
    for (const key of removed) await client.kv.delete(Buffer.from(key, "latin1"));
    try {
      const failure = await plane.start({ endpoint, isEncrypted, compactionSeconds: 0 });
      return failure ?? (await plane.listEveryKind());
    } finally {
      await plane.stop();
    }
  };
  return withTempDir(async (dir) => {
    const dataDir = path.join(dir, "restored");
    const restore = ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`, ...BUMP];
    execFileSync(oraclePath("etcdutl", record.writer)!, restore, { stdio: "pipe" });
    const failure = await withEtcd(source, dataDir, examine);
    return failure === undefined ? "etcd does not start on the result" : failure;
  });
}
