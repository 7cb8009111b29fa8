// Where a member keeps its files: in `member/` as etcd does, or in `shards/` if it is sharded.
import type { Disk } from "../platform/disk.ts";
import { markPath, MARKS } from "./marks.ts";

/** The folders of a data directory that can hold a member's data. */
export const DATA_FOLDERS = ["member", "shards"] as const;

/** The directories of one member. */
export interface MemberDirs {
  readonly dataDir: string;
  readonly walDir: string;
}

/** The folder that exists only in the data directory of a sharded member. */
export function shardsDirOf({ dataDir }: Pick<MemberDirs, "dataDir">): string {
  return `${dataDir}/shards`;
}

/** The folder with this member's data. */
export function dataFolderOf(disk: Disk, member: MemberDirs): string {
  return disk.existsSync(shardsDirOf(member)) ? shardsDirOf(member) : `${member.dataDir}/member`;
}

/** The same directories, or for a member of a sharded cluster those of its control group. */
export function replicaDirsOf(disk: Disk, { dataDir, walDir }: MemberDirs): MemberDirs {
  if (!disk.existsSync(`${dataDir}/shards`)) return { dataDir, walDir };
  const control = `${dataDir}/shards/control`;
  const isUsual = walDir === `${dataDir}/member/wal`;
  return { dataDir: control, walDir: isUsual ? `${control}/member/wal` : walDir };
}

/**
 * The checksum file: `member/db.sums` for `member/snap/db`, `3-1.db.sums` for a group's `3-1.db`.
 */
export function checksumsPathOf(database: string): string {
  if (/(^|\/)groups\/\d+-\d+\.db$/u.test(database)) return `${database}.sums`;
  const dir = database.slice(0, database.lastIndexOf("/") + 1);
  return dir.endsWith("/snap/") ? `${dir.slice(0, -"snap/".length)}db.sums` : `${dir}../db.sums`;
}

/** Where a start keeps the copy of a database that has probably lost keys, in a data directory. */
export const DOUBTED_COPY = "member/doubted";

/** The path of that copy, which has the layout of a data directory. */
export function doubtedCopyOf(dataDir: string): string {
  return `${dataDir}/${DOUBTED_COPY}`;
}

/** True while a doubt stands. A link counts also if its volume is not mounted. @throws DiskError */
export function hasStandingDoubt(disk: Disk, dataDir: string): boolean {
  const member = `${dataDir}/member`;
  return disk.existsSync(member) && disk.listSync(member).includes("doubted");
}

/** The file in such a copy that names the member's `--wal-dir`, if it has one. */
export function walPlaceFileOf(copy: string): string {
  return markPath(copy, "separate-wal");
}

/** The database file of one replica of a sharded member. */
export interface GroupFileName {
  readonly group: number;
  /** Rises when a Raft snapshot replaces the file. */
  readonly generation: number;
  readonly path: string;
}

/** The path of such a file in `dir`, which is the folder `shards/groups`. */
export function groupFilePath(dir: string, group: number, generation: number): string {
  return `${dir}/${group}-${generation}.db`;
}

/** The newest file of each group in that folder. @throws DiskError */
export function listGroupFiles(disk: Pick<Disk, "listSync">, dir: string): GroupFileName[] {
  const newest = new Map<number, GroupFileName>();
  for (const name of disk.listSync(dir)) {
    const match = /^(\d+)-(\d+)\.db$/u.exec(name);
    if (match === null) continue;
    const group = Number(match[1]);
    const generation = Number(match[2]);
    if (generation < (newest.get(group)?.generation ?? 0)) continue;
    newest.set(group, { group, generation, path: `${dir}/${name}` });
  }
  return [...newest.values()];
}

/** The names that a member makes in one of its folders. Encryption relies on these lists. */
export interface FolderNames {
  readonly files: readonly RegExp[];
  readonly folders?: readonly (readonly [name: RegExp, contents: FolderNames])[];
}

const WAL_FILES = [/^[\da-f]{16}-[\da-f]{16}\.wal(\.broken)?$/u, /^(\d+|first)\.tmp$/u];
const SNAP_FILES = [
  /^(db|db\.tmp.*|seed|seed\.part.*|tmp\d*|tmp-.*\.snap.*)$/u,
  /^[\da-f]{16}(-[\da-f]{16}\.snap(\.broken)?|\.snap\.db)$/u,
];
const MEMBER_FILES = [
  /^(db\.(sums|index)(\.new|\.tmp)?|tmp|joining|restoring|history\..*tmp)$/u,
  new RegExp(`^(${MARKS.join("|")})(\\.tmp)?$`, "u"),
  /^divergence(\.part|-[\d-]+\.jsonl)$/u,
];
const GROUPS: FolderNames = {
  files: [/^\d+-\d+\.db(\.(part|sums|new|needs-repair|tmp|\d+))*$/u],
};
const SHARED_LOG: FolderNames = { files: [/^(\d+\.(log|snap)|lock|nodes(\.tmp)?)$/u] };

/** The folder in which a repair sets `contents` aside. Later repairs use 2, 3 and so on in it. */
function damagedFolder(contents: FolderNames): readonly [RegExp, FolderNames] {
  return [
    /^damaged$/u,
    { ...contents, folders: [...(contents.folders ?? []), [/^\d+$/u, contents]] },
  ];
}

/** The names in a WAL directory. */
export const WAL_NAMES: FolderNames = {
  files: WAL_FILES,
  folders: [damagedFolder({ files: WAL_FILES })],
};
const ETCD_FOLDERS = [
  [/^snap$/u, { files: SNAP_FILES }],
  [/^wal(\.tmp|\.broken\..*)?$/u, WAL_NAMES],
] as const;
const DOUBTED_FOLDER = [
  /^doubted(\.tmp)?$/u,
  { files: [], folders: [[/^member$/u, { files: MEMBER_FILES, folders: ETCD_FOLDERS }]] },
] as const;
const MEMBER: FolderNames = {
  files: MEMBER_FILES,
  folders: [
    ...ETCD_FOLDERS,
    DOUBTED_FOLDER,
    damagedFolder({ files: [...MEMBER_FILES, ...SNAP_FILES], folders: [DOUBTED_FOLDER] }),
  ],
};
const SHARD_DATA = [
  [/^groups$/u, GROUPS],
  [/^log$/u, SHARED_LOG],
] as const;
const SHARDS: FolderNames = {
  files: [/^((layout|owner)(\.tmp)?|control\.tmp)$/u],
  folders: [
    ...SHARD_DATA,
    [/^control$/u, { files: [], folders: [[/^member$/u, MEMBER]] }],
    damagedFolder({ files: GROUPS.files, folders: SHARD_DATA }),
  ],
};

/** The names in the folder that `dataFolderOf` returns. */
export function dataNamesOf(disk: Disk, member: MemberDirs): FolderNames {
  return disk.existsSync(shardsDirOf(member)) ? SHARDS : MEMBER;
}
