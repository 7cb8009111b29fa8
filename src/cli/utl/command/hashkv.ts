import { newProgress, type World } from "../../../offline/world.ts";
import { openStore } from "../../../state/mvcc/store/kv-store.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { checkDatabase } from "../../../storage/bolt/pages/check.ts";
import { CountedPages } from "../../../storage/restore/counted-pages.ts";
import { SnapshotFileError } from "../../../storage/restore/snapshot-file.ts";
import { ReadOnlyBackend } from "../../../storage/restore/read-only-backend.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { warnOfLoss } from "../../../offline/check.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { refuseSharded } from "../../../offline/open-database.ts";
import { warnOfQueue } from "../../../offline/standby-queue.ts";
import { openSource } from "../../../offline/source/open-source.ts";
import { formatOf, hashText, type KvHash } from "../print/print.ts";

/** Changes that are hashed before the clock is read again. */
const STEP_CHANGES = 100_000;

/** etcd's error texts. */
const REFUSED = {
  compacted: "mvcc: required revision has been compacted",
  future: "mvcc: required revision is a future revision",
} as const;

function hashOf(world: World, store: KvStore, wanted: bigint): KvHash {
  const { compactRevision } = store;
  // A negative revision is accepted, as by etcd; no change is that old.
  if (wanted < 0n) {
    return { hash: crc32c(Buffer.from("key")), hashRevision: Number(wanted), compactRevision };
  }
  // Revisions are below 2^53, so a larger number is still a future revision after rounding.
  const revision = wanted === 0n ? store.currentRevision : Number(wanted);
  const refused = wanted === 0n ? null : store.checkRevision(revision);
  if (refused !== null) throw new ToolError(Exit.error, REFUSED[refused]);
  const { clock } = world;
  const job = store.newHash(revision, clock.monotonicMs());
  while (!job.step(STEP_CHANGES, clock.monotonicMs()));
  const { hash, hashRevision } = job;
  return { hash, hashRevision, compactRevision: job.compactRevision };
}

async function run({ args, flags, world }: Invocation): Promise<number> {
  const path = args[0]!;
  const format = formatOf(textFlag(flags, "write-out"));
  refuseSharded(world, path);
  using source = await openSource(world, { path, lockTimeoutMs: flags.durationMs("timeout") });
  const progress = newProgress(world);
  try {
    const { disk, hashSeed } = world;
    let stage = "checking pages";
    const pages = new CountedPages(disk, source.file, path, (done, all) =>
      progress.show(stage, done, all),
    );
    const begin = (next: string): void => {
      stage = next;
      pages.resetProgress();
    };
    const { problems } = checkDatabase(pages);
    if (problems.length > 0) throw new SnapshotFileError(`the database is damaged: ${problems[0]}`);
    begin("reading keys");
    const store = openStore({ backend: new ReadOnlyBackend(pages), hashSeed });
    begin("hashing");
    const found = hashOf(world, store, flags.number("rev"));
    progress.end();
    world.out(hashText(found, format));
    warnOfLoss(world, source.file, path);
    warnOfQueue(world, source.file, path);
  } finally {
    progress.end();
  }
  return Exit.ok;
}

/** The command `hashkv FILE`. */
export const HASHKV: Command = {
  name: "hashkv",
  args: "<filename>",
  summary: "Hashes the history of the keys in a snapshot or a database file",
  argCount: 1,
  flags: [
    { name: "rev", type: "int64", fallback: "0", usage: "last revision to hash (0: newest)" },
  ],
  run,
};
