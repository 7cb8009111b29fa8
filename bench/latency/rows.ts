/** The rows of the latency benchmark. */
import type { Roles } from "../outage/faults.ts";

/** The round trip between two regions of one continent. */
export const ROUND_TRIP_MS = 60;
/** A cloud volume takes up to this long for a sync. */
export const CLOUD_SYNC_MS = 10;
/** A cloud volume that has used up its credits takes this long for a sync. */
const SLOW_SYNC_MS = 100;

/** One situation in which each server is measured. */
export interface Row {
  /** The name for `--rows`. */
  readonly name: string;
  readonly title: string;
  /** Rows of one kind share a cluster, which is filled only once. */
  readonly cluster: "empty" | "distant" | "defrag" | "join";
  /** The time that is added to the syncs of all members. */
  readonly syncMs: number;
  /** Only the files whose path contains this text are slow. By default, all files are. */
  readonly slowPath?: string;
  /** The member that gets the puts and gets. */
  readonly client: "leader" | "follower" | "none";
  /** Runs before the disks become slow. */
  prepare?(roles: Roles): Promise<void>;
  /** Timed work of the first follower. A row without it lasts for `--seconds`. */
  operation?(roles: Roles): Promise<void>;
}

/** All rows, in the order of the table. */
export const ROWS: readonly Row[] = [
  ...[CLOUD_SYNC_MS, SLOW_SYNC_MS].map((syncMs): Row => ({
    name: `sync-${syncMs}`,
    title: `Syncs of ${syncMs} ms`,
    cluster: "empty",
    syncMs,
    client: "leader",
  })),
  {
    name: `db-${SLOW_SYNC_MS}`,
    title: `Only the database's syncs take ${SLOW_SYNC_MS} ms`,
    cluster: "empty",
    syncMs: SLOW_SYNC_MS,
    // This matches the database and the file of its checksums.
    slowPath: "/db",
    client: "leader",
  },
  ...(["leader", "follower"] as const).map((client): Row => ({
    name: `far-${client}`,
    title: `Round trips of ${ROUND_TRIP_MS} ms, at the ${client}`,
    cluster: "distant",
    syncMs: 0,
    client,
  })),
  {
    name: "defrag",
    title: `Syncs of ${CLOUD_SYNC_MS} ms: defragmentation`,
    cluster: "defrag",
    syncMs: CLOUD_SYNC_MS,
    client: "none",
    operation: ({ followers }) => followers[0]!.defragment(),
  },
  {
    name: "restart",
    title: `Syncs of ${CLOUD_SYNC_MS} ms: restart`,
    cluster: "join",
    syncMs: CLOUD_SYNC_MS,
    client: "leader",
    operation: ({ followers }) => followers[0]!.restart(),
  },
  {
    name: "join",
    title: `Syncs of ${CLOUD_SYNC_MS} ms: join`,
    cluster: "join",
    syncMs: CLOUD_SYNC_MS,
    client: "leader",
    prepare: ({ leader, followers }) => followers[0]!.replace(leader),
    operation: ({ followers }) => followers[0]!.join(),
  },
];
