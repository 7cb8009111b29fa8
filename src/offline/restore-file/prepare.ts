// Makes a restore file. It runs a whole restore in a temporary folder, so that the hosts only copy
// the result, and so that a bad backup fails before any member is stopped.

import type { Disk, FileId } from "../../platform/disk.ts";
import type { BackupKeys } from "../../programs/backup/envelope.ts";
import type { Bump, Restore } from "../../storage/restore/restore.ts";
import { Creations } from "../creations.ts";
import type { World } from "../world.ts";
import { type RestorePlan, writeRestoreFile } from "./format.ts";
import { type ListedMember, newClusterOf, type OldCluster } from "./members.ts";

/** What a backup or a snapshot contributes. */
export interface PreparedState {
  readonly old: OldCluster;
  readonly bump: Bump;
  /** Restores the state to `destination`, and returns the cluster's id. */
  restore(destination: Omit<Restore, "source" | "skipDigest">): bigint;
}

/** The restore file to make. */
export interface Preparation<State extends PreparedState = PreparedState> {
  /** Its disk holds the temporary files, and may encrypt them. */
  readonly world: World;
  /** The disk of the restore file. */
  readonly plainDisk: Disk;
  /** Resolved, and unused. */
  readonly path: string;
  readonly keys: BackupKeys;
  /** Null for the voters of the old cluster. */
  readonly members: readonly ListedMember[] | null;
  readonly reports: Pick<Restore, "onProgress" | "onSettings" | "onAlarms">;
  /** It may create files in the folder `scratch`. */
  state(scratch: string): Promise<State>;
}

/** Creates the file whole, or not at all. @throws as `state`, and the errors of storage. */
export async function prepareRestoreFile<State extends PreparedState>(
  work: Preparation<State>,
): Promise<{ plan: RestorePlan; state: State }> {
  const { world, plainDisk, path, keys } = work;
  const { disk, clock, newDigest } = world;
  using temporary = new Creations(world);
  const dataDir = temporary.scratch(`${path}.tmp-`);
  const state = await work.state(dataDir);
  const { members, clusterId: plannedId } = newClusterOf(world.crypto, state.old, work.members);
  let revision = 0;
  const clusterId = state.restore({
    ...work.reports,
    disk,
    clock,
    newDigest,
    dataDir,
    walDir: `${dataDir}/member/wal`,
    cluster: { clusterId: plannedId, memberId: members[0]!.id, members },
    bumpRevision: state.bump,
    onBump: (_from, to) => void (revision = to),
  });
  const oldMembers = state.old.members.map(({ id, peerUrls }) => ({ id, peerUrls }));
  const source = { clusterId: state.old.clusterId, members: oldMembers };
  const plan = { createdMs: clock.wallMs(), revision, clusterId, members, source };
  const packed = `${dataDir}/packed`;
  {
    using files = new DisposableStack();
    const opened = (on: Disk, file: FileId): FileId => files.adopt(file, () => on.closeSync(file));
    const database = opened(disk, disk.openSync(`${dataDir}/member/snap/db`, {}));
    const file = opened(plainDisk, plainDisk.openSync(packed, { write: true, create: true }));
    await writeRestoreFile({ disk: plainDisk, file, path, keys }, plan, { disk, file: database });
  }
  using made = new Creations(world);
  made.publish(packed, path);
  made.keep();
  return { plan, state };
}
