import { tmpdir } from "node:os";
import { restoreBackup } from "../../../offline/backup/restore.ts";
import { withScratchKey } from "../../../offline/backup/scratch-key.ts";
import { Creations } from "../../../offline/creations.ts";
import { newProgress, type World } from "../../../offline/world.ts";
import type { Backup } from "../../../programs/backup/catalog.ts";
import { CATALOG_COPY, type Repository } from "../../../programs/backup/repository.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { toolErrorOf } from "../../../offline/failure.ts";
import { clusterOf } from "../initial-cluster.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { END } from "../../../offline/backup/rebuild.ts";
import { openSource, SOURCE_FLAGS } from "./source.ts";

const PEER_URL = "http://localhost:2380";

/** Restores a backup below `parent`, removes the result, and describes what was checked. */
async function drill(world: World, repository: Repository, backup: Backup, parent: string) {
  using made = new Creations(world);
  const dataDir = made.scratch(`${parent}/skein-`);
  const { disk, clock, newDigest, crypto } = world;
  const progress = newProgress(world);
  const onProgress = (stage: string, done: number, all: number) => progress.show(stage, done, all);
  const walDir = `${dataDir}/member/wal`;
  const destination = { disk, clock, newDigest, dataDir, walDir, bumpRevision: null, onProgress };
  const member = { name: "drill", peerUrls: PEER_URL, initialCluster: `drill=${PEER_URL}` };
  const cluster = () => clusterOf(crypto, { ...member, token: "drill" });
  try {
    const work = { world, progress, repository, backup, goal: END, destination, cluster };
    const { revision, hashedRevisions } = await restoreBackup({ ...work, mayCompact: true });
    const hashed = hashedRevisions.at(-1);
    const what = backup.isWatched ? "the recorded hash of the keys" : "the cluster's hash";
    const hash = hashed === undefined ? "" : `, ${what} matches at revision ${hashed}`;
    return `restored revision ${revision}${hash}`;
  } finally {
    progress.end();
  }
}

async function run(invocation: Invocation): Promise<number> {
  const { repository, backups } = await openSource(invocation);
  const world = repository.isEncrypted ? withScratchKey(invocation.world) : invocation.world;
  const parent = textFlag(invocation.flags, "temp-dir") || tmpdir();
  const problems: string[] = [];
  await repository.read(CATALOG_COPY).catch((error) => problems.push(toolErrorOf(error).message));
  for (const backup of backups) {
    try {
      const outcome = await drill(world, repository, backup, parent);
      world.out(`${backup.id}: ok, ${outcome}\n`);
    } catch (error) {
      const { message } = toolErrorOf(error);
      const isListed = (await repository.readCatalog())?.backups.some(({ id }) => id === backup.id);
      world.out(`${backup.id}: ${isListed === false ? "expired meanwhile" : "FAILED"}\n`);
      if (isListed !== false) problems.push(message);
    }
  }
  if (problems.length > 0) throw new ToolError(Exit.error, problems.join("\n"));
  return Exit.ok;
}

/** The command `backup verify`. */
export const VERIFY: Command = {
  name: "verify",
  args: "--from <target>",
  summary: "Restores each backup into a temporary directory, and compares hashes",
  flags: [
    ...SOURCE_FLAGS,
    {
      name: "temp-dir",
      type: "string",
      fallback: "",
      usage: "scratch directory with room for twice the database (default: the system's)",
    },
  ],
  required: ["from"],
  argCount: 0,
  run,
};
