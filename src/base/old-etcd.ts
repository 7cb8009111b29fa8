// What keeps Skein from taking over from etcd 3.5 and older. The server enforces these rules, and
// `skeinctl migrate plan` reports them.

/** Why Skein cannot take over, and what the operator can do. */
export interface Obstacle {
  readonly message: string;
  readonly remedy: string;
}

/** Enough paths to recognize the data, and few enough for one log line. */
const PATHS_SHOWN_MAX = 5;
/** A client chooses the length of a v2 path. */
const PATH_CHARS_MAX = 100;

/** True if `version`, such as `3.5.17`, belongs to an earlier minor release than `release`. */
export function isBefore(version: string, release: string): boolean {
  const [major, minor] = version.split(".").map(Number);
  const [otherMajor, otherMinor] = release.split(".").map(Number);
  return major === otherMajor ? minor < otherMinor : major < otherMajor;
}

/** Up to 3.5, etcd keeps its members, v2 keys and v2 users in a store outside the database. */
export function hasV2Store(version: string): boolean {
  return isBefore(version, "3.6");
}

/**
 * The oldest etcd that can run in one cluster with a Skein member. etcd 3.4 panics on Skein's log
 * entries, and reads a hashed password as an empty one. A member that serves the v2 API cannot
 * share its v2 keys with a v2 store, so a v2 lock could get two holders.
 */
export function oldestPeerVersion(servesV2: boolean): string {
  return servesV2 ? "3.6.0" : "3.5.0";
}

/** Why a Skein member cannot run beside the member `name`, which runs `version`; or null. */
export function peerObstacle(name: string, version: string, servesV2: boolean): Obstacle | null {
  if (!isBefore(version, oldestPeerVersion(servesV2))) return null;
  if (isBefore(version, oldestPeerVersion(false))) {
    return {
      message: `${name} runs etcd ${version}, which cannot be in one cluster with Skein`,
      remedy: "Stop all members before you start Skein on any, or upgrade them to etcd 3.5 first.",
    };
  }
  return {
    message: `${name} runs etcd ${version}, whose v2 store Skein's --enable-v2 cannot share`,
    remedy: "Run all members without --enable-v2 until every member runs Skein.",
  };
}

/**
 * The first patch of each release that checks the permissions of a write as Skein does. All members
 * check each write, so an earlier one can acknowledge a write that Skein refuses.
 */
const SAME_PERMISSIONS_PATCH: Readonly<Record<string, number>> = { 3.5: 35, 3.6: 16, 3.7: 1 };

/** Why etcd `version` cannot run beside Skein while authentication is on; or null. */
export function permissionObstacle(version: string): Obstacle | null {
  const [major, minor, patch = "0"] = version.split(".");
  const needed = SAME_PERMISSIONS_PATCH[`${major}.${minor}`] ?? 0;
  if (Number.parseInt(patch, 10) >= needed) return null;
  return {
    message:
      `etcd ${version} checks permissions differently from Skein, ` +
      "so a cluster of both can lose writes",
    remedy:
      `Use etcd ${major}.${minor}.${needed} or later, ` +
      "or stop all members before you replace any.",
  };
}

/** Why Skein cannot open the data of `holder`, which etcd `version` has written; or null. */
export function releaseObstacle(holder: string, version: string): Obstacle | null {
  if (!isBefore(version, "3.4")) return null;
  return {
    message: `${holder} has the data of etcd ${version}, which is too old`,
    remedy: "Upgrade the cluster to etcd 3.4 or later first.",
  };
}

/**
 * The refusal of the v2 data in `holder`. `paths` are those of the v2 store, which has keys below
 * `/1`, and users and roles below `/2`. They are empty if the store is too large to read.
 */
export function v2DataObstacle(holder: string, paths: readonly string[]): Obstacle {
  const distinct = [...new Set(paths)];
  const shown = distinct.slice(0, PATHS_SHOWN_MAX).map(describePath);
  if (distinct.length > shown.length) shown.push(`${distinct.length - shown.length} more`);
  const found = shown.join(", ") || "too much to list";
  return {
    message: `${holder} has data of etcd's v2 API, which Skein would lose: ${found}`,
    remedy:
      "Run the old etcd on this member, with --enable-v2. Stop the v2 clients, and copy the " +
      "keys that you need. Delete the v2 data with ETCDCTL_API=2 etcdctl: auth disable, " +
      "user remove NAME, role remove NAME, rm --recursive KEY. Then restart each etcd member " +
      "twice, with --snapshot-count=1 and without --enable-v2, and start Skein again. Or leave " +
      "the v2 data behind: run etcdctl snapshot save, and restore a new cluster from that file.",
  };
}

function describePath(path: string): string {
  return path
    .slice(0, PATH_CHARS_MAX)
    .replace(/^\/1\//u, "key /")
    .replace(/^\/2\/(user|role)s\//u, "$1 ");
}
