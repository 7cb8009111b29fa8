/**
 * Records a member that came from `snapshot restore`. Its database has pages of the former cluster,
 * and its log uses the indexes and terms of that cluster again.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect } from "node:http2";
import path from "node:path";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { decodeSnapshotResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { type LaunchedServer, launchServer } from "../ctl/servers.ts";
import { needProgram, skeinutl } from "../utl/tools.ts";
import { readFiles } from "./files.ts";
import { numberOf, readBuckets } from "./formats.ts";
import { type Origin, restoredFrom } from "./history.ts";
import { differenceAt, readStore } from "./judge.ts";
import {
  checkedHistory,
  etcdVersionOf,
  flagsOf,
  type Frame,
  programOf,
  Recorder,
  type ServerRecord,
  TICK_MS,
  TICK_STEPS,
  type Writer,
} from "./record.ts";
import { ROOT_LOGIN, Workload } from "./workload.ts";

/** The bump that etcd's guide advises. */
export const BUMP = 1_000_000_000;
/** A member's id follows from these flags and the token. Nothing dials the URL of a lone member. */
export const MEMBER_FLAGS = [
  "--name=m1",
  "--initial-cluster=m1=http://127.0.0.1:1",
  "--initial-advertise-peer-urls=http://127.0.0.1:1",
];
/** A server purges a segment only if a later one has a Raft snapshot. */
const SNAPSHOT_COUNTS = { purged: 10, whole: 100_000 } as const;
/** bbolt does not split a leaf of four values. Four of this length fit into one block. */
const SHORT_VALUE_BYTES = 800;
const GRPC_HEADER_BYTES = 5;
const DOWNLOAD_TIMEOUT_MS = 120_000;

/** A cluster whose snapshot is restored. */
interface Source {
  readonly writer: Writer;
  /** The steps of the workload before the snapshot, and during its download. */
  readonly steps: number;
  readonly downloadSteps: number;
  /**
   * A compaction before the snapshot frees pages, which the writes during the download then use.
   * With "both", there is a further compaction during the download.
   */
  readonly compacts: "never" | "before" | "both";
  readonly tool: "etcdutl" | "skeinutl";
  readonly bump: number;
  readonly keepsMemberId: boolean;
}

/** What to record. */
export interface RestorePlan {
  readonly seed: number;
  readonly objects: number;
  readonly hasAuth: boolean;
  /** Soon after a restore, any long value makes a result partial, which would hide a wrong one. */
  readonly valueBytesMax: number;
  /** Each one after the first is restored from the one before it. */
  readonly sources: readonly Source[];
  /** The servers that run on the restored directory, one after the other. */
  readonly writers: readonly Writer[];
  /** For each of those servers. */
  readonly seconds: number;
  readonly stepsPerSecond: number;
  readonly compacts: boolean;
  /** True if the WAL no longer shows the restore. */
  readonly isPurged: boolean;
}

/** The plan of a seed. An old etcd cannot follow a newer server, so it is a record's only one. */
export function restorePlanOf(seed: number): RestorePlan {
  const prng = new Prng(seed);
  const old = prng.pick([null, null, null, null, "3.6", "3.5"] as const);
  const writer = (): Writer => old ?? prng.pick(["3.7", "3.7", "skein"] as const);
  const source = (): Source => ({
    writer: writer(),
    steps: prng.pick([20, 300, 300]),
    downloadSteps: prng.pick([0, 12, 60, 60, 60]),
    compacts: prng.pick(["never", "before", "before", "before", "both"] as const),
    tool: prng.pick(["etcdutl", "etcdutl", "skeinutl"] as const),
    bump: prng.chance(0.4) ? BUMP : 0,
    keepsMemberId: prng.chance(0.6),
  });
  return {
    seed,
    objects: prng.pick([40, 40, 400]),
    valueBytesMax: prng.pick([SHORT_VALUE_BYTES, SHORT_VALUE_BYTES, Infinity]),
    hasAuth: prng.chance(0.3),
    sources: Array.from({ length: prng.between(1, 2) }, source),
    writers: Array.from({ length: prng.between(1, 2) }, writer),
    seconds: prng.pick([2, 8]),
    stepsPerSecond: prng.pick([1, 30, 60]),
    compacts: prng.chance(0.3),
    isPurged: prng.chance(0.3),
  };
}

/** A name for messages and files, such as `restored-3.7-etcdutl-bump-skein-whole-seed-1`. */
export function nameOfRestore({ sources, writers, isPurged, seed }: RestorePlan): string {
  const restores = sources.map(
    ({ writer, tool, bump }) => `${writer}-${tool}${bump > 0 ? "-bump" : ""}`,
  );
  const log = isPurged ? "purged" : "whole";
  return ["restored", ...restores, ...writers, log, "seed", seed].join("-");
}

/** A directory on which no server has run yet, and the clients that will use it. */
interface Member {
  readonly dataDir: string;
  readonly workload: Workload;
  /** Both are missing for the first cluster. */
  readonly origin?: Origin;
  readonly snapshot?: Buffer;
}

/** Runs all servers of the plan in the empty directory `dir`. */
export async function makeRestoredRecord(plan: RestorePlan, dir: string): Promise<ServerRecord> {
  const workload = new Workload("127.0.0.1:1", new Prng(plan.seed), plan.valueBytesMax);
  let member: Member = { dataDir: path.join(dir, "source"), workload };
  for (const source of plan.sources) member = await restoreOf(member, source, plan);
  const { dataDir, origin, snapshot } = member;
  // A restore writes one entry, in term 1.
  const frames: Frame[] = plan.isPurged ? [] : [{ files: readFiles(dataDir), index: 1, term: 1 }];
  for (const writer of plan.writers) {
    await serve(member, writer, plan, async (server) => {
      const recorder = new Recorder(server, dataDir, plan, frames);
      try {
        await recordSeconds(recorder, member.workload, plan);
      } finally {
        recorder.close();
      }
    });
  }
  const history = checkedHistory(dataDir, origin);
  const restore = { snapshot: snapshot!, flags: MEMBER_FLAGS };
  return { writer: plan.writers.at(-1)!, frames, history, restore };
}

async function recordSeconds(
  recorder: Recorder,
  workload: Workload,
  plan: RestorePlan,
): Promise<void> {
  if (recorder.frames.length === 0) {
    await workload.fillSegment();
    await work(workload, 2 * SNAPSHOT_COUNTS.purged);
    await recorder.addSettledFrame(() => workload.heartbeat());
  }
  for (let second = 0; second < plan.seconds; second++) {
    if (plan.compacts && second % (plan.seconds / 2) === 0) await workload.compact();
    await work(workload, plan.stepsPerSecond);
    await recorder.addFrame();
  }
  await recorder.addSettledFrame(() => workload.heartbeat());
}

/** Lets a server work on the member's directory, saves a snapshot, and restores that. */
async function restoreOf(member: Member, source: Source, plan: RestorePlan): Promise<Member> {
  const { workload } = member;
  const saved = await serve(member, source.writer, plan, async ({ endpoint }) => {
    if (member.origin === undefined) await workload.begin(plan.objects, plan.hasAuth);
    await work(workload, source.steps);
    // The first call only chooses the revision.
    await workload.compact();
    if (source.compacts !== "never") await workload.compact();
    // Only a later commit can use the pages that the compaction has freed.
    await work(workload, 3 * TICK_STEPS);
    const successor = workload.fork();
    const snapshot = await download(endpoint, plan.hasAuth, async () => {
      if (source.compacts === "both") await workload.compact();
      await work(workload, source.downloadSteps);
    });
    return { workload: successor, snapshot };
  });
  const history = checkedHistory(member.dataDir, member.origin);
  const index = numberOf(readBuckets(saved.snapshot).get("meta"), "consistent_index");
  assert.equal(differenceAt(history, index, readStore(saved.snapshot)), null);
  const dataDir = `${member.dataDir}-restored`;
  await runRestore(saved.snapshot, source, dataDir);
  return { ...saved, dataDir, origin: restoredFrom(history, index, source.bump) };
}

async function runRestore(snapshot: Buffer, source: Source, dataDir: string): Promise<void> {
  const file = `${dataDir}.db`;
  writeFileSync(file, snapshot);
  const args = ["snapshot", "restore", file, "--data-dir", dataDir, ...MEMBER_FLAGS];
  if (source.bump > 0) args.push(`--bump-revision=${source.bump}`, "--mark-compacted");
  else if (source.tool === "skeinutl") args.push("--no-bump");
  if (!source.keepsMemberId) args.push(`--initial-cluster-token=${path.basename(dataDir)}`);
  if (source.tool === "skeinutl") assert.equal((await skeinutl()(args)).error, "");
  else execFileSync(needProgram("etcdutl", etcdVersionOf(source.writer)), args, { stdio: "pipe" });
}

/** Starts a server for the member's workload, and shuts it down gracefully after `use`. */
async function serve<T>(
  { dataDir, workload }: Member,
  writer: Writer,
  { isPurged }: RestorePlan,
  use: (server: LaunchedServer) => Promise<T>,
): Promise<T> {
  const flags = [
    ...flagsOf(writer, SNAPSHOT_COUNTS[isPurged ? "purged" : "whole"]),
    ...MEMBER_FLAGS,
  ];
  const server = await launchServer(programOf(writer), flags, dataDir);
  await server.ready;
  try {
    workload.connect(server.endpoint);
    return await use(server);
  } finally {
    workload.close();
    await server.stop();
  }
}

/** Pauses between the steps, so that they are in several commits. */
async function work(workload: Workload, steps: number): Promise<void> {
  for (let step = 0; step < steps; step++) {
    await workload.step();
    if (step % TICK_STEPS === 0) await sleep(TICK_MS);
  }
}

/**
 * Saves a snapshot, and stalls the download while `meanwhile` runs. Our client's window is larger
 * than these databases, so the server would send the whole file to it at once.
 */
export async function download(
  endpoint: string,
  hasAuth: boolean,
  meanwhile: () => Promise<void>,
): Promise<Buffer> {
  const login = hasAuth ? { token: await rootToken(endpoint) } : {};
  const session = connect(`http://${endpoint}`);
  try {
    const call = { ":method": "POST", ":path": "/etcdserverpb.Maintenance/Snapshot" };
    const headers = { ...call, ...login, "content-type": "application/grpc", te: "trailers" };
    const stream = session.request(headers, { signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) });
    stream.end(Buffer.alloc(GRPC_HEADER_BYTES));
    await once(stream, "readable");
    await meanwhile();
    const body = await buffer(stream);
    const pieces: Uint8Array[] = [];
    for (let at = 0; at < body.length;) {
      const start = at + GRPC_HEADER_BYTES;
      at = start + body.readUInt32BE(at + 1);
      pieces.push(decodeSnapshotResponse(body, start, at).blob);
    }
    return Buffer.concat(pieces);
  } finally {
    session.destroy();
  }
}

async function rootToken(endpoint: string): Promise<string> {
  const client = new Client({ endpoints: [endpoint] });
  try {
    return (await client.auth.authenticate(ROOT_LOGIN.username, ROOT_LOGIN.password)).token;
  } finally {
    client.close();
  }
}
