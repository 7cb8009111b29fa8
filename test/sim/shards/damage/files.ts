// Reads and replaces the file of a group on a simulated member.

import { listGroupFiles } from "../../../../src/storage/member-dirs.ts";
import { contentOf } from "../../repair/files.ts";
import type { RepairHost } from "../../repair/host.ts";
import { writeFile } from "../../repair/operator.ts";

export const GROUPS = "data/shards/groups";

/** A database and its checksums. An empty buffer stands for a missing file. */
export type FileCopy = readonly [database: Buffer, checksums: Buffer];
export const NO_FILE: FileCopy = [Buffer.alloc(0), Buffer.alloc(0)];

export function pathOf({ disk }: RepairHost, group: number): string {
  return listGroupFiles(disk, GROUPS).find((file) => file.group === group)!.path;
}

export function copyOf(host: RepairHost, group: number): FileCopy {
  const path = pathOf(host, group);
  return [contentOf(host.disk, path), contentOf(host.disk, `${path}.sums`)];
}

export function replaceFile(host: RepairHost, group: number, copy: FileCopy): void {
  const { disk } = host;
  const database = pathOf(host, group);
  for (const [at, path] of [database, `${database}.sums`].entries()) {
    if (disk.existsSync(path)) disk.unlinkSync(path);
    if (copy[at]!.length > 0) writeFile(disk, path, copy[at]!);
  }
  disk.syncDirSync(GROUPS);
}
