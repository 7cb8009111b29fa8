/** A record: the files of a real server in each second of its work, and its true history. */
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { deserialize, serialize } from "node:v8";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { withTempDir } from "../../integration/program.ts";
import { until } from "../../until.ts";
import { type LaunchedServer, launchServer, type ServerProgram } from "../ctl/servers.ts";
import { programs, QUICK_START } from "../handover/programs.ts";
import { bytesOf, DATABASE, type Files, readFiles, segmentsOf } from "./files.ts";
import { numberOf, readBuckets, readEntries } from "./formats.ts";
import { type History, historyOf, type Origin } from "./history.ts";
import { differenceAt, readStore } from "./judge.ts";
import { ROOT_LOGIN, Workload } from "./workload.ts";

/** The servers whose files are recorded: three versions of etcd, and Skein. */
export const WRITERS = ["3.7", "skein", "3.6", "3.5"] as const;
export type Writer = (typeof WRITERS)[number];

const FIRST_SEGMENT = "member/wal/0000000000000000-0000000000000000.wal";
/**
 * A second of a record has ten ticks, and passes five times as fast as a real one. etcd commits
 * once in a tick and Skein once in a second, as they do by default.
 */
const TICKS = 10;
export const TICK_MS = 20;
export const TICK_STEPS = 3;
/** About a third of the cuts then have a compaction in their lost seconds. */
const COMPACTION_SECONDS = 30;

/** What to record. */
export interface RecordPlan {
  readonly writer: Writer;
  readonly seed: number;
  readonly objects: number;
  readonly seconds: number;
  /** The number of log entries between two `.snap` files. */
  readonly snapshotCount: number;
  /** True if the first WAL segment is gone, so that the log is not the whole history. */
  readonly isPurged: boolean;
  readonly hasAuth: boolean;
}

/** A data directory at the end of one second. */
export interface Frame {
  readonly files: Files;
  /** The last log entry that the server had applied. */
  readonly index: number;
  /** The term of the member. */
  readonly term: number;
}

/** The result of a recording. The database of its last frame has all entries. */
export interface ServerRecord {
  readonly writer: Writer;
  readonly frames: readonly Frame[];
  readonly history: History;
  /** Set if the member came from a restore. */
  readonly restore?: {
    readonly snapshot: Buffer;
    /** The flags that name the member. */
    readonly flags: readonly string[];
  };
}

/** The version of etcd that opens the files of `writer`. */
export function etcdVersionOf(writer: Writer): string {
  return writer === "skein" ? "3.7" : writer;
}

/** The command that starts `writer`. */
export function programOf(writer: Writer): ServerProgram {
  const [etcd, skein] = programs(etcdVersionOf(writer));
  return writer === "skein" ? skein : etcd;
}

/** True if the WAL no longer begins with the first entry. */
export function isPurged(files: Files): boolean {
  return !files.has(FIRST_SEGMENT);
}

/** A name for messages and files, such as `3.7-purged-auth-2600-seed-1`. */
export function nameOf(plan: RecordPlan): string {
  const log = plan.isPurged ? "purged" : "whole";
  return `${plan.writer}-${log}${plan.hasAuth ? "-auth" : ""}-${plan.objects}-seed-${plan.seed}`;
}

/** Reads a record from `dir`, or makes it and keeps it there. A seed does not fix its pages. */
export async function recordIn<T = ServerRecord>(
  dir: string,
  name: string,
  make: (emptyDir: string) => Promise<T>,
): Promise<T> {
  const file = path.join(dir, `${name}.record`);
  if (fs.existsSync(file)) return deserialize(fs.readFileSync(file)) as T;
  const record = await withTempDir(make);
  fs.mkdirSync(dir, { recursive: true });
  fs.writeFileSync(`${file}.${process.pid}`, serialize(record));
  fs.renameSync(`${file}.${process.pid}`, file);
  return record;
}

/** The flags of a server that is recorded. */
export function flagsOf(writer: Writer, snapshotCount: number): string[] {
  const commitMs = writer === "skein" ? TICKS * TICK_MS : TICK_MS;
  return [
    ...QUICK_START,
    "--bcrypt-cost=4",
    `--snapshot-count=${snapshotCount}`,
    `--backend-batch-interval=${commitMs}ms`,
  ];
}

/** Records a member of a new cluster. */
export async function makeRecord(plan: RecordPlan, dataDir: string): Promise<ServerRecord> {
  const flags = flagsOf(plan.writer, plan.snapshotCount);
  const server = await launchServer(programOf(plan.writer), flags, dataDir);
  await server.ready;
  const workload = new Workload(server.endpoint, new Prng(plan.seed));
  const recorder = new Recorder(server, dataDir, plan);
  try {
    await workload.begin(plan.objects, plan.hasAuth);
    await workload.compact();
    if (plan.isPurged) await workload.fillSegment();
    // A server purges a segment only if a later one has a snapshot.
    for (let step = 0; step < plan.snapshotCount * 1.5; step++) await workload.step();
    await workload.compact();
    await recorder.addSettledFrame(() => workload.heartbeat());
    for (let second = 1; second <= plan.seconds; second++) {
      if (second % COMPACTION_SECONDS === COMPACTION_SECONDS / 2) await workload.compact();
      for (let tick = 0; tick < TICKS; tick++) {
        const paced = sleep(TICK_MS);
        for (let step = 0; step < TICK_STEPS; step++) await workload.step();
        await paced;
      }
      await recorder.addFrame();
    }
    await recorder.addSettledFrame(() => workload.heartbeat());
  } finally {
    workload.close();
    recorder.close();
    await server.kill();
  }
  return { writer: plan.writer, frames: recorder.frames, history: checkedHistory(dataDir) };
}

/** The history of an intact directory. @throws Error if its database disagrees with the model. */
export function checkedHistory(dataDir: string, origin?: Origin): History {
  const files = readFiles(dataDir);
  const entries = segmentsOf(files).flatMap((name) => readEntries(bytesOf(files.get(name)!)));
  const history = historyOf(entries, origin);
  const store = readStore(bytesOf(files.get(DATABASE)!));
  assert.equal(differenceAt(history, storedIndexOf(files), store), null);
  return history;
}

function storedIndexOf(files: Files): number {
  return numberOf(readBuckets(bytesOf(files.get(DATABASE)!)).get("meta"), "consistent_index");
}

/** Copies the files of a running server. */
export class Recorder {
  readonly frames: Frame[];
  readonly #server: LaunchedServer;
  readonly #dataDir: string;
  readonly #client: Client;
  /** etcd purges only every 30 s. Leaving the file out has the same result. */
  readonly #purged: string | undefined;

  /** It adds to `frames`, which may be those of an earlier server on the same directory. */
  constructor(
    server: LaunchedServer,
    dataDir: string,
    plan: Pick<RecordPlan, "isPurged" | "hasAuth">,
    frames: Frame[] = [],
  ) {
    this.frames = frames;
    this.#server = server;
    this.#dataDir = dataDir;
    this.#purged = plan.isPurged ? FIRST_SEGMENT : undefined;
    const options = { endpoints: [server.endpoint], timeoutMs: 60_000 };
    this.#client = new Client(plan.hasAuth ? { ...options, auth: ROOT_LOGIN } : options);
  }

  async addFrame(): Promise<void> {
    const { raftAppliedIndex: index, raftTerm: term } = await this.#client.maintenance.status();
    this.frames.push({ index, term, files: await this.#read() });
  }

  /** Adds a frame whose database has the entry of `write`, which must be the last one. */
  async addSettledFrame(write: () => Promise<void>): Promise<void> {
    // A login is an entry too, so it has to come first.
    await this.#client.maintenance.status();
    await write();
    const { raftIndex: index, raftTerm: term } = await this.#client.maintenance.status();
    await until(async () => storedIndexOf(await this.#read()) >= index, { intervalMs: 100 });
    this.frames.push({ index, term, files: await this.#read() });
  }

  close(): void {
    this.#client.close();
  }

  /** Pauses the server, so that all files are from the same moment. */
  async #read(): Promise<Files> {
    this.#server.signal("SIGSTOP");
    try {
      const polling = { intervalMs: 1, retryOn: () => true };
      await until(() => isPaused(this.#server.pid!), polling);
      return readFiles(this.#dataDir, this.frames.at(-1)?.files, this.#purged);
    } finally {
      this.#server.signal("SIGCONT");
    }
  }
}

/** True if no thread of the process is still in a system call. It needs Linux. */
function isPaused(pid: number): boolean {
  const isStopped = (thread: string): boolean =>
    fs.readFileSync(`/proc/${pid}/task/${thread}/stat`, "utf8").includes(") T ");
  return fs.readdirSync(`/proc/${pid}/task`).every(isStopped);
}
