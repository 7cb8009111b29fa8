/** Two cuts in a row: etcd starts on the files of the first, and takes writes until the second. */
import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../src/base/prng.ts";
import { Client, EtcdError } from "../../../src/client/index.ts";
import { recover, type Recovery } from "../../../src/offline/recover/recover.ts";
import { launchServer } from "../ctl/servers.ts";
import { QUICK_START } from "../handover/programs.ts";
import { WORLD } from "../utl/tools.ts";
import { cut, withLostBlocks, withTornCommit } from "./damage.ts";
import { type Files, readFiles, segmentsOf, writeFiles } from "./files.ts";
import type { Change } from "./history.ts";
import { isTrueList, readStore, type Store } from "./judge.ts";
import { type ServerRecord, TICK_MS } from "./record.ts";
import { indexOfState, TORN_REVISIONS_MAX } from "./recovery.ts";
import { checkText } from "./report.ts";
import { etcdOf } from "./starts.ts";
import { ROOT_LOGIN } from "./workload.ts";

/** The keys of the restarted server. No workload writes them. */
const PREFIX = "/after-the-first-cut/";
const FRAMES = 12;
const PUTS_OF_FRAME = 40;
/** etcd does not answer the entries that its database has applied before, so they time out. */
const TIMEOUT_MS = 1000;
const ROUNDS_MAX = 4;
const START_MS = 10_000;

/** What etcd has made of the files of a first cut. */
export interface Restart {
  readonly frames: readonly { readonly files: Files; readonly revision: number }[];
  /** The puts of this server. */
  readonly changes: readonly Change[];
}

/** Most first cuts lose only the last block of the WAL, because etcd seldom starts after others. */
function firstCut(record: ServerRecord, prng: Prng): Files {
  if (prng.chance(0.25)) return cut(record, prng).files;
  const { files } = prng.pick(record.frames);
  const segment = segmentsOf(files).at(-1)!;
  const image = files.get(segment)!;
  return new Map(files).set(segment, { ...image, blocks: image.blocks.slice(0, -1) });
}

/** Returns the revision after some puts; null if one has failed. */
async function putSome(client: Client, name: string): Promise<number | null> {
  const puts = Array.from({ length: PUTS_OF_FRAME }, async (_, at) => {
    const { header } = await client.kv.put(`${PREFIX}${name}/${at}`, name.padEnd(300, "."));
    return header.revision;
  });
  const results = await Promise.allSettled(puts);
  const revisions = results.flatMap((each) => (each.status === "fulfilled" ? each.value : []));
  return revisions.length < PUTS_OF_FRAME ? null : Math.max(...revisions);
}

/** Records etcd after a first cut. Returns null unless it serves a true state, and takes writes. */
export async function recordRestart(
  record: ServerRecord,
  prng: Prng,
  dataDir: string,
): Promise<Restart | null> {
  let files = firstCut(record, prng);
  writeFiles(files, dataDir);
  const flags = [...QUICK_START, `--backend-batch-interval=${TICK_MS}ms`];
  const server = await launchServer(etcdOf({ record }), flags, dataDir, START_MS);
  if (
    !(await server.ready.then(
      () => true,
      () => false,
    ))
  )
    return null;
  const options = { endpoints: [server.endpoint], timeoutMs: TIMEOUT_MS, auth: ROOT_LOGIN };
  const client = new Client(options);
  try {
    for (let round = 0; (await putSome(client, `first${round}`)) === null; round++)
      if (round === ROUNDS_MAX) return null;
    const { header, kvs } = await client.kv.range("", { prefix: true });
    const old = kvs.filter(({ key }) => !Buffer.from(key).includes(PREFIX));
    if (!isTrueList(record.history, header.revision - (kvs.length - old.length), old)) return null;
    const frames = [];
    while (frames.length < FRAMES) {
      const revision = await putSome(client, `frame${frames.length}`);
      if (revision === null) return null;
      await sleep(2 * TICK_MS);
      files = readFiles(dataDir, files);
      frames.push({ files, revision });
    }
    const { kvs: puts } = await client.kv.range(PREFIX, { prefix: true });
    const changes = puts
      .map((kv) => ({ revision: kv.modRevision, sub: 0, key: String(Buffer.from(kv.key)), kv }))
      .sort((a, b) => a.revision - b.revision);
    return { frames, changes };
  } catch (error) {
    if (error instanceof EtcdError) return null;
    throw error;
  } finally {
    client.close();
    await server.kill();
  }
}

/** True if `store` is a true state, followed by none or the first puts of the restarted server. */
function isTrueState({ history }: ServerRecord, restart: Restart, store: Store): boolean {
  const later = store.changes.filter(({ key }) => key.startsWith(PREFIX));
  const isInPlace = ({ key, revision }: Change, at: number): boolean =>
    key === restart.changes[at]?.key && revision === restart.changes[at].revision;
  const changes = store.changes.filter(({ key }) => !key.startsWith(PREFIX));
  const before = { ...store, changes, revision: store.revision - later.length };
  return later.every(isInPlace) && indexOfState(history, before) >= 0;
}

/**
 * Cuts the power a second time, and returns the verdict.
 * @throws AssertionError for a wrong consistent result, or for an unasked rollback.
 */
export async function trySecondCut(
  record: ServerRecord,
  restart: Restart,
  prng: Prng,
  dataDir: string,
): Promise<string> {
  const { frames } = restart;
  const lost = withLostBlocks(frames, prng);
  const isTorn = prng.chance(0.25);
  writeFiles(isTorn ? withTornCommit({ frames }, prng) : lost.files, dataDir);
  const floor = frames.at(isTorn ? -2 : lost.at - lost.seconds)!.revision;
  const output = `${dataDir}.db`;
  const run = async (options: Partial<Recovery>) => {
    rmSync(output, { force: true });
    const report = await recover(WORLD, { dataDir, output, ...options });
    checkText(report);
    if (report.output !== null)
      assert.ok(isTrueState(record, restart, readStore(readFileSync(output))), report.source);
    return report;
  };
  const report = await run({});
  if (report.verdict === "undecided") await run({ allowsRollback: true });
  if (report.output !== null)
    assert.ok(
      report.revision >= floor - TORN_REVISIONS_MAX,
      `an unasked rollback from revision ${floor} to ${report.revision}`,
    );
  return report.verdict;
}
