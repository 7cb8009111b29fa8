import type { ClusterMember } from "../../state/membership/membership.ts";
import type { Disk } from "../../platform/disk.ts";
import { encodeMember } from "../../storage/schema/members.ts";
import { StartError } from "../start-error.ts";
import { readMemberList } from "./member-list.ts";

/** The ids and members that a joining member has fetched from its cluster. */
export interface Joining {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** All members, including the joining one. */
  readonly members: readonly ClusterMember[];
}

/**
 * Saves `joining` durably, before the WAL is created. Until the member has applied its own
 * addition, neither WAL nor database lists its peers.
 */
export function saveJoining(disk: Disk, dataDir: string, joining: Joining): void {
  const { memberId, clusterId, members } = joining;
  const head = `${memberId.toString(16)} ${clusterId.toString(16)}`;
  const text = `${head}\n[${members.map(encodeMember).join(",")}]\n`;
  const path = pathIn(dataDir);
  const file = disk.openSync(path, { write: true, create: true });
  disk.truncateSync(file, 0);
  disk.writeSync(file, new TextEncoder().encode(text), 0);
  disk.syncSync(file);
  disk.closeSync(file);
  disk.syncDirSync(`${dataDir}/member`);
}

/** Reads what `saveJoining` wrote; null if there is no file. @throws StartError if damaged. */
export function readJoining(disk: Disk, dataDir: string): Joining | null {
  const path = pathIn(dataDir);
  if (!disk.existsSync(path)) return null;
  const file = disk.openSync(path, {});
  const bytes = new Uint8Array(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  const text = new TextDecoder().decode(bytes);
  const head = /^([0-9a-f]{1,16}) ([0-9a-f]{1,16})\n/u.exec(text);
  const members = head === null ? null : readMemberList(text.slice(head[0].length));
  if (head === null || members === null) {
    throw new StartError(
      `${path} is damaged`,
      "This member had not joined yet: move its data directory aside, and start it again.",
    );
  }
  return { memberId: BigInt(`0x${head[1]!}`), clusterId: BigInt(`0x${head[2]!}`), members };
}

/** Durably removes the file of `saveJoining`. */
export function forgetJoining(disk: Disk, dataDir: string): void {
  const path = pathIn(dataDir);
  if (!disk.existsSync(path)) return;
  disk.unlinkSync(path);
  disk.syncDirSync(`${dataDir}/member`);
}

function pathIn(dataDir: string): string {
  return `${dataDir}/member/joining`;
}
