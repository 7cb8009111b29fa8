// A member whose WAL is slow answers writes that only the others have on disk
// (docs/design/consensus.md#apply-ahead), and is then killed. etcd and Skein take turns to go on
// with its directory.
import assert from "node:assert/strict";
import path from "node:path";
import { Prng } from "../../../src/base/prng.ts";
import { NodeDisk } from "../../../src/platform/node/disk.ts";
import { readWal, validSnapshots } from "../../../src/storage/wal/wal.ts";
import { waitFor } from "../../until.ts";
import type { Process, ProcessCluster } from "./processes.ts";
import { agree, ask, CALL_MS } from "./raft-snapshots.ts";
import type { ClusterRun } from "./security.ts";
import { SlowDisk } from "./slow-disk.ts";

const SYNC_MS = 300;
/** The member writes for this long before a kill, so that commits and snapshots are under way. */
const WRITING_MS = { min: 100, max: 1500 } as const;
/** Both servers log this when they install a Raft snapshot. */
const INSTALL = "applying snapshot";

/** The scenario, which keeps its tools in `dir`, and ends when `kills` rounds have counted. */
export function slowWalRun(dir: string, seed: number, kills: number): ClusterRun {
  const disk = new SlowDisk(dir);
  return {
    makers: ["skein", "skein", "skein"],
    memberFlags: [["--snapshot-count=50", "--backend-batch-limit=20", "--log-level=info"]],
    wrappers: [disk.wrapper],
    work: (cluster) => killAhead(cluster, disk, new Prng(seed), kills),
  };
}

async function killAhead(cluster: ProcessCluster, disk: SlowDisk, prng: Prng, kills: number) {
  const slow = cluster.members[0]!;
  let counted = 0;
  let round = 0;
  for (; counted < kills; round += 1) {
    assert.ok(round < 2 * kills, `only ${counted} of ${round} rounds have counted`);
    await waitFor("a write", () => ask(slow, CALL_MS, (client) => client.kv.put("ready", "yes")));
    disk.delay(SYNC_MS, "/wal/");
    const last = await writeAndKill(cluster, round, prng.between(WRITING_MS.min, WRITING_MS.max));
    disk.delay(0);
    const wasAhead = !(await isInWal(slow, last.key));

    slow.maker = counted % 2 === 0 ? "etcd" : "skein";
    cluster.launch(slow);
    let log = "";
    slow.child!.stderr!.on("data", (text: string) => (log += text));
    await agree(cluster.members, last.revision);
    const found = await ask(slow, CALL_MS, (client) => client.kv.get(last.key));
    assert.equal(found?.modRevision, last.revision, `${last.key} was acknowledged`);
    assert.doesNotMatch(log, /fetching a database/u, "the directory has needed a repair");
    if (wasAhead && !log.includes(INSTALL)) counted += 1;
    if (slow.maker === "skein") continue;
    await cluster.end(slow, "SIGTERM");
    slow.maker = "skein";
    cluster.launch(slow);
  }
  return `in ${counted} of ${round} kills, the WAL lacked a write that its member had acknowledged`;
}

/** Writes through the first member for `ms`, and kills it. Returns its last acknowledged write. */
function writeAndKill(cluster: ProcessCluster, round: number, ms: number) {
  const member = cluster.members[0]!;
  const endMs = performance.now() + ms;
  return ask(member, CALL_MS, async (client) => {
    for (let count = 0; ; count += 1) {
      const key = `/round ${round}/write ${count}/`;
      const { revision } = (await client.kv.put(key, "value")).header;
      if (performance.now() < endMs) continue;
      await cluster.end(member, "SIGKILL");
      return { key, revision };
    }
  });
}

/** Reads the whole WAL of a stopped member, and looks for an entry that contains `key`. */
async function isInWal({ dataDir }: Process, key: string): Promise<boolean> {
  const place = { disk: new NodeDisk(), dir: path.join(dataDir, "member/wal") };
  try {
    const { entries } = readWal(place, validSnapshots(place)[0]!);
    return entries.some(({ data }) => Buffer.from(data).includes(key));
  } finally {
    await new Promise<void>((resolve) => place.disk.close(resolve));
  }
}
