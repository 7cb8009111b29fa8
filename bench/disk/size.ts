/** `npm run bench -- size`: the database files of Skein and of etcd after the same churn. */
import { statSync } from "node:fs";
import path from "node:path";
import { Client } from "../../src/client/index.ts";
import { load } from "../loader.ts";
import { preload, requireVerified } from "../round.ts";
import { type ServerName, startServer } from "../servers.ts";
import { type DiskOptions, type Figures, mediansOfBoth } from "./figures.ts";

const MIB = 1024 * 1024;
/** Enough for a file that uses its free pages again to have stopped growing. */
const CHURNS = 4;
/** A step that takes longer has failed. */
const STEP_SECONDS_MAX = 600;

/** Returns the file's size in MiB when it is filled, after each churn, and when defragmented. */
async function measure(name: ServerName, { keys, baseDir }: DiskOptions): Promise<number[]> {
  const server = await startServer({ name, baseDir });
  const client = new Client({ endpoints: [server.address], timeoutMs: STEP_SECONDS_MAX * 1000 });
  const fileMib = () => statSync(path.join(server.dataDir, "member", "snap", "db")).size / MIB;
  try {
    await preload(server, { keys, seconds: 0, warmupSeconds: 0 }, 1);
    const found = [fileMib()];
    const puts = { addr: server.address, workload: "put", keys, count: keys };
    for (let churn = 0; churn < CHURNS; churn++) {
      requireVerified(await load({ ...puts, seed: 2 + churn, seconds: STEP_SECONDS_MAX }));
      const { header } = await client.kv.range("x");
      await client.kv.compact(header.revision, { physical: true });
      found.push(fileMib());
    }
    await client.maintenance.defragment();
    found.push(fileMib());
    console.log(`${name}: ${found.map((mib) => mib.toFixed(0)).join(", ")} MiB`);
    return found;
  } finally {
    client.close();
    await server.stop();
  }
}

/** Measures both servers in turn. @throws Error when one fails or answers wrongly. */
export async function measureSize(options: DiskOptions): Promise<Figures> {
  const medians = await mediansOfBoth(options, measure);
  const churns = Array.from({ length: CHURNS }, (_, at) => `after churn ${at + 1}`);
  return {
    title: "The file after churn",
    about: `Length of \`member/snap/db\`. A churn is as many puts as there are keys, to random ones,
and then a compaction.`,
    headings: ["when", "Skein, MiB", "etcd 3.7, MiB", "ratio"],
    rows: ["filled", ...churns, "defragmented"].map((moment, at) => {
      const { skein, etcd } = medians[at]!;
      return { cells: [moment, skein.toFixed(0), etcd.toFixed(0), (skein / etcd).toFixed(2)] };
    }),
  };
}
