// Opens the files that a recovery reads. Nothing here opens one for writing.

import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { DiskError } from "../../platform/disk.ts";
import { DAMAGED_FILE_REMEDY } from "../../storage/damage-remedy.ts";
import { EncryptionError } from "../../storage/encryption/directory.ts";
import { readRemovedMembers } from "../../storage/schema/members.ts";
import { readBuckets, unlessMalformed } from "../../storage/salvage/bucket-lists.ts";
import { commitOf } from "../../storage/salvage/commits.ts";
import type { OpenFile } from "../../storage/salvage/damaged-pages.ts";
import { Stitcher } from "../../storage/salvage/stitch.ts";
import { Survey } from "../../storage/salvage/survey.ts";
import { parseSnapDatabaseName } from "../../storage/snap/names.ts";
import { listSegments } from "../../storage/wal/segments.ts";
import { type MemberDirs, shardsDirOf } from "../../storage/member-dirs.ts";
import { checkWithProgress } from "../check.ts";
import { toolErrorOf } from "../failure.ts";
import { lockFile, matchesKeys } from "../open-database.ts";
import { openSource } from "../source/open-source.ts";
import type { World } from "../world.ts";
import type { Workplace } from "./attempt.ts";
import type { Base } from "./base.ts";
import { commitBase } from "./bases.ts";
import { type Evidence, membersIn } from "./evidence.ts";
import type { Segment } from "./log.ts";
import type { RecoveryReport } from "./report.ts";

/** Another reader holds the lock only for a moment, and a server holds it for good. */
const LOCK_TIMEOUT_MS = 1000;
/** The errors for a name that does not lead to a regular file. */
const NO_FILE_CODES: ReadonlySet<string> = new Set(["EFTYPE", "EISDIR", "ELOOP", "ENOENT"]);
const WITHOUT_FILE = "If that file is lost, recover a copy of the directory without it.";

function refusal(text: string): ToolError {
  return new ToolError(Exit.error, text);
}

/** True if `path` names a database file, and no directory. */
export function isBareDatabase({ disk }: World, path: string): boolean {
  try {
    disk.listSync(path);
    return false;
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return error.code === "ENOTDIR" || (error.code === "ENOENT" && disk.existsSync(path));
  }
}

/** @throws ToolError if `dataDir` is no data directory that can be recovered. */
export function checkDirectory({ disk }: World, { dataDir, walDir }: MemberDirs): void {
  try {
    // Unlike `existsSync`, this tells a missing directory from one that this user may not read.
    if (disk.listSync(dataDir).includes("member")) disk.listSync(`${dataDir}/member`);
  } catch (error) {
    if (!(error instanceof DiskError) || error.code !== "ENOENT") throw error;
    throw refusal(`${error.path} does not exist. Give the --data-dir of the server.`);
  }
  if (disk.existsSync(shardsDirOf({ dataDir })))
    throw refusal(
      `${dataDir} belongs to a sharded cluster, which recover does not support. ` +
        "Use skeinutl shard export, or restore a backup.",
    );
  if (!disk.existsSync(`${dataDir}/member/snap`) && listSegments(disk, walDir).length === 0)
    throw refusal(
      `${dataDir} is not a data directory. Give the directory that has the folder member in it.`,
    );
}

/** @throws ToolError if `path` is no readable file; EncryptionError if its key was not given. */
function checkInput(world: World, path: string): void {
  try {
    matchesKeys(world, path);
  } catch (error) {
    // The usual remedy would be this command.
    if (error instanceof EncryptionError && error.remedy === DAMAGED_FILE_REMEDY)
      throw refusal(`${error.message}, so it cannot be decrypted. ${WITHOUT_FILE}`);
    if (!(error instanceof DiskError) || !NO_FILE_CODES.has(error.code)) throw error;
    throw refusal(`${toolErrorOf(error).message}. ${WITHOUT_FILE}`);
  }
}

/** Opens and locks the database; null if it is missing. @throws ToolError if a server uses it. */
export async function openDatabase(
  world: World,
  dataDir: string,
  files: DisposableStack,
): Promise<OpenFile | null> {
  const { disk } = world;
  const dir = `${dataDir}/member/snap`;
  const isBare = isBareDatabase(world, dataDir);
  const path = isBare ? dataDir : `${dir}/db`;
  if (!isBare && (!disk.existsSync(dir) || !disk.listSync(dir).includes("db"))) return null;
  checkInput(world, path);
  try {
    const file = await lockFile(world, { path, timeoutMs: LOCK_TIMEOUT_MS });
    files.defer(() => disk.closeSync(file));
    return { disk, file, path };
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    throw refusal(
      `${dataDir} is in use by a server or another tool. ` +
        "Stop the server and its restarts, and try again.",
    );
  }
}

/** @throws EncryptionError, DiskError */
export function openSegments(world: World, walDir: string, files: DisposableStack): Segment[] {
  return listSegments(world.disk, walDir).map(({ name }) =>
    openFile(world, `${walDir}/${name}`, files),
  );
}

function openFile(world: World, path: string, files: DisposableStack): OpenFile {
  const { disk } = world;
  checkInput(world, path);
  return { disk, path, file: files.adopt(disk.openSync(path, {}), (file) => disk.closeSync(file)) };
}

/** @throws ToolError if the database does not know the member that wrote the WAL. */
export function refuseOtherLog(
  { log: { memberId }, lists, committedLists }: Evidence,
  walDir: string,
): void {
  const list = [...lists, ...committedLists].findLast((each) => membersIn(each).length > 0);
  if (memberId === null || list === undefined) return;
  const removed = readBuckets(list, ["members_removed"]);
  if (removed === null || unlessMalformed(() => readRemovedMembers(removed))?.includes(memberId))
    return;
  if (membersIn(list).some(({ id }) => id === memberId)) return;
  throw refusal(
    `${walDir} is the WAL of member ${memberId.toString(16)}, which the database does not know. ` +
      "Give the right --wal-dir, or recover a copy of the directory that has only one of the two.",
  );
}

/** The base in a file of its own, or what is wrong with that file. */
function baseIn({ world, evidence, progress }: Workplace, source: OpenFile): Base | string {
  progress.end();
  const { problems, digest } = checkWithProgress(world, source.file, source.path);
  if (problems[0] !== undefined) return problems[0];
  const survey = new Survey(source, {
    onProgress: (done, total) => progress.show("reading a snapshot", done, total),
  });
  const commit = commitOf(survey, new Stitcher(survey), survey.pages.metas[0]!);
  if (commit === null) return "its pages do not fit together";
  return commitBase(evidence, survey, commit, {
    source: source.path,
    trust: digest === "right" ? "exact" : "intact",
  });
}

/** The databases that a leader has sent, and that the member had not put in place yet. */
export function receivedBases(place: Workplace, dataDir: string, files: DisposableStack): Base[] {
  const { disk } = place.world;
  const dir = `${dataDir}/member/snap`;
  const names = disk.existsSync(dir) ? disk.listSync(dir) : [];
  return names
    .filter((name) => parseSnapDatabaseName(name) !== null)
    .map((name) => baseIn(place, openFile(place.world, `${dir}/${name}`, files)))
    .filter((base) => typeof base !== "string")
    .reverse();
}

/**
 * The snapshot of `--base`. @throws ToolError if it is damaged, or can be of no use.
 */
export async function givenBase(
  place: Workplace,
  path: string,
  files: DisposableStack,
): Promise<Base> {
  const {
    world,
    evidence: { log, survey, lists, wasRestored },
  } = place;
  matchesKeys(world, path);
  const { file } = files.use(await openSource(world, { path }));
  const base = baseIn(place, { disk: world.disk, file, path });
  const remedy = remedyForBase(wasRestored);
  if (typeof base === "string")
    throw refusal(
      `${path} is damaged, or is not a snapshot: ${base.replace(/\.$/u, "")}. ${remedy}`,
    );
  const own = log.memberId === null ? lists.flatMap(membersIn).map(({ id }) => id) : [log.memberId];
  if (own.length > 0 && !membersIn(base.list!).some(({ id }) => own.includes(id)))
    throw refusal(`${path} is from another cluster, or from before this member joined. ${remedy}`);
  if (base.run.length > 0) return base;
  const { index, term } = base.list!;
  const problem = `${path} ends with entry ${index} of term ${term}, which the WAL does not have.`;
  const alone = "To use the snapshot alone, run skeinutl snapshot restore.";
  if (survey.leaves.length === 0) throw refusal(`${problem} ${remedy} ${alone}`);
  place.progress.end();
  world.err(`Warning: ${problem} It can repair damaged values, but adds no keys. ${alone}\n`);
  return base;
}

/** What to do about a `--base` that was refused. */
export function remedyForBase(wasRestored: boolean): string {
  const reason = "This member came from a restore, and only a later snapshot can fit. ";
  return `${wasRestored ? reason : ""}Give another --base, or none.`;
}

/**
 * Names the snapshots that can help. The WAL cannot continue the one that was restored. If the user
 * has given a `base` already, it says why the result is still partial.
 */
export function adviceForBase({ wasRestored, doubts }: RecoveryReport, base = ""): string {
  if (base !== "") return `Even with --base, ${doubts[0] ?? "the files do not prove it"}.`;
  return wasRestored
    ? "If you have a snapshot from after this member's restore, give it with --base. " +
        "An earlier one can only be restored again, without the later writes."
    : "If you have an older snapshot, give it with --base.";
}
