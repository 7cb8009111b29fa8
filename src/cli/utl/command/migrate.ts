import type { World } from "../../../offline/world.ts";
import { decodeInternalRaftRequest } from "../../../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../../../proto/wire.ts";
import type { Entry } from "../../../raft/types.ts";
import { type BoltBackend, openBolt } from "../../../storage/bolt/tree/bolt-backend.ts";
import { checksumsPathOf } from "../../../storage/member-dirs.ts";
import { BlockingDisk } from "../../../storage/restore/blocking-disk.ts";
import { CountedPages } from "../../../storage/restore/counted-pages.ts";
import { applyWrites } from "../../../storage/schema/migration.ts";
import { readSettings } from "../../../storage/schema/settings.ts";
import {
  readStorageVersion,
  STORAGE_VERSION,
  versionPath,
} from "../../../storage/schema/storage-version.ts";
import {
  compareVersions,
  parseVersion,
  type Version,
  versionText,
} from "../../../storage/schema/version.ts";
import { readWal, validSnapshots } from "../../../storage/wal/wal.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { parseInt64 } from "../../../base/go/go-number.ts";
import { logInfo } from "../log.ts";
import { openLocked } from "../../../offline/open-database.ts";
import { quoted } from "../print/print.ts";
import { refuseLoss } from "../../../offline/check.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";

/** The lowest target. It is also the last version that does not store its own number. */
const V3_5: Version = { major: 3, minor: 5 };
const V3_6: Version = { major: 3, minor: 6 };
/** raftpb.EntryType of an entry with a request. */
const ENTRY_NORMAL = 0;

/** Parses `X.Y`. @throws ToolError with etcdutl's texts. */
function parseTarget(text: string): Version {
  const refuse = (message: string): never => {
    throw new ToolError(Exit.badArgs, message);
  };
  const parts = text.split(".");
  if (parts.length !== 2)
    refuse(`wrong target version format, expected "X.Y", got ${quoted(text)}`);
  const [major, minor] = parts.map((part) => {
    const parsed = parseInt64(part, 10, quoted(part));
    if ("error" in parsed) return refuse(`failed to parse target version: ${parsed.error}`);
    return Number(parsed.value);
  }) as [number, number];
  if (compareVersions({ major, minor }, V3_5) < 0) {
    refuse(`target version "${major}.${minor}" not supported. Minimal "3.5"`);
  }
  return { major, minor };
}

/** The lowest version that can apply `entry`. Only one request is newer than 3.5. */
function versionNeededBy({ type, data }: Entry): Version {
  if (type !== ENTRY_NORMAL || data === null) return V3_5;
  try {
    const { request } = decodeInternalRaftRequest(data, 0, data.length);
    if (request?.case !== "downgradeVersionTest") return V3_5;
    const named = parseVersion(request.value.ver) ?? V3_6;
    return compareVersions(named, V3_6) > 0 ? named : V3_6;
  } catch (error) {
    // Requests of the v2 API have another encoding, and are older than 3.5.
    if (error instanceof ProtoError) return V3_5;
    throw error;
  }
}

/** Returns etcd's text for why the migration is not possible, or null. */
function problemOf({ disk }: World, walDir: string, from: Version, to: Version): string | null {
  const path = versionPath(from, to);
  if ("problem" in path) return `cannot create migration plan: ${path.problem}`;
  if (compareVersions(to, from) > 0) return null;
  // A member replays only the entries after its last snapshot.
  const wal = { disk, dir: walDir };
  const { entries } = readWal(wal, validSnapshots(wal).at(-1) ?? { index: 0, term: 0 });
  const needed = entries
    .map(versionNeededBy)
    .reduce((a, b) => (compareVersions(a, b) < 0 ? b : a), V3_5);
  if (compareVersions(to, needed) >= 0) return null;
  return (
    "cannot downgrade storage, WAL contains newer entries, as the target version " +
    `(${versionText(to)}) is lower than the version (${versionText(needed)}) detected from WAL logs`
  );
}

/** Opens the database for writing. It keeps page checksums only if it has them. */
async function openBackend(world: World, disk: BlockingDisk, path: string, timeoutMs: number) {
  // `openBolt` takes the lock too, but does not wait for it.
  const file = await openLocked(world, { path, timeoutMs, write: true });
  let hasChecksums: boolean;
  try {
    ({ hasChecksums } = new CountedPages(disk, file, path));
    refuseLoss(world, file, path);
  } finally {
    disk.closeSync(file);
  }
  const onFailure = (error: Error): never => {
    throw error;
  };
  // There is only one commit, so it must write the checksums of all pages.
  const checksums = { path: checksumsPathOf(path), tuning: { partPages: Infinity } };
  return openBolt({ disk, path, onFailure, ...(hasChecksums ? { checksums } : {}) });
}

/** Puts the new version into the open batch. Returns the log message, or null for no change. */
function migrate(
  { flags, world }: Invocation,
  backend: BoltBackend,
  walDir: string,
  target: Version,
): string | null {
  const { version: current } = readStorageVersion(backend);
  if (current === null) throw new ToolError(Exit.error, "missing term information");
  if (compareVersions(current, target) === 0) return null;
  const problem = problemOf(world, walDir, current, target);
  if (problem !== null) {
    if (!flags.flag("force")) throw new ToolError(Exit.error, problem);
    logInfo(world, "normal migrate failed, trying with force", { error: problem });
  }
  const value = compareVersions(target, V3_5) === 0 ? null : versionText(target);
  applyWrites(backend, [{ place: STORAGE_VERSION, value }]);
  if (problem === null) return "updated storage version";
  return `forcefully ${value === null ? "cleared" : "set"} storage version`;
}

async function run(invocation: Invocation): Promise<number> {
  const { flags, world } = invocation;
  const target = parseTarget(textFlag(flags, "target-version"));
  const member = `${textFlag(flags, "data-dir").replace(/\/+$/, "")}/member`;
  const disk = new BlockingDisk(world.disk);
  const backend = await openBackend(world, disk, `${member}/snap/db`, flags.durationMs("timeout"));
  try {
    const message = migrate(invocation, backend, `${member}/wal`, target);
    if (message !== null) backend.commit();
    disk.settle();
    const fields = { "storage-version": `${target.major}.${target.minor}` };
    logInfo(world, message ?? "storage version up-to-date", fields);
    const { features } = readSettings(backend);
    if (features.length > 0) {
      const remedy = `run skeinctl feature disable for ${features.join(", ")}`;
      world.err(`Warning: etcd cannot open this directory until you ${remedy}.\n`);
    }
  } finally {
    if (backend.isIdle) backend.close();
  }
  return Exit.ok;
}

/** The command `migrate`. */
export const MIGRATE: Command = {
  name: "migrate",
  summary: "Changes the storage version of a stopped member's data directory",
  flags: [
    { name: "data-dir", type: "string", fallback: "", usage: "the member's data directory" },
    { name: "target-version", type: "string", fallback: "", usage: "3.5, 3.6 or 3.7" },
    {
      name: "force",
      type: "bool",
      fallback: "false",
      usage: "set the version even if it is unsafe",
    },
  ],
  required: ["data-dir", "target-version"],
  argsMax: 0,
  run,
};
