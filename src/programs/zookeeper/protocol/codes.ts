// The numbers and the shared records of ZooKeeper's client protocol.

/** The longest request, without its length field: the default of `jute.maxbuffer`. */
export const REQUEST_BYTES_MAX = 0xfffff;

/** The types of requests. */
export const Op = {
  create: 1,
  delete: 2,
  exists: 3,
  getData: 4,
  setData: 5,
  getAcl: 6,
  setAcl: 7,
  getChildren: 8,
  sync: 9,
  ping: 11,
  getChildren2: 12,
  check: 13,
  multi: 14,
  create2: 15,
  reconfig: 16,
  checkWatches: 17,
  removeWatches: 18,
  createContainer: 19,
  createTtl: 21,
  multiRead: 22,
  auth: 100,
  setWatches: 101,
  sasl: 102,
  getEphemerals: 103,
  getAllChildrenNumber: 104,
  setWatches2: 105,
  addWatch: 106,
  whoAmI: 107,
  closeSession: -11,
  /** A failed operation in the reply to a `multi`. */
  error: -1,
} as const;

/** The error codes of replies. */
export const Code = {
  ok: 0,
  systemError: -1,
  /** An operation of a `multi` that comes after the failed one. */
  runtimeInconsistency: -2,
  marshallingError: -5,
  unimplemented: -6,
  badArguments: -8,
  noNode: -101,
  noAuth: -102,
  badVersion: -103,
  noChildrenForEphemerals: -108,
  nodeExists: -110,
  notEmpty: -111,
  sessionExpired: -112,
  invalidAcl: -114,
  authFailed: -115,
  sessionMoved: -118,
  noWatcher: -121,
  reconfigDisabled: -123,
  authRequired: -124,
  quotaExceeded: -125,
} as const;

/** The bits of `AclEntry.perms`. */
export const Perm = { read: 1, write: 2, create: 4, delete: 8, admin: 16, all: 31 } as const;

/** The types of watch events. */
export const EventType = { created: 1, deleted: 2, dataChanged: 3, childrenChanged: 4 } as const;

/** The `flags` of a create request. */
export const CreateMode = {
  persistent: 0,
  ephemeral: 1,
  sequential: 2,
  ephemeralSequential: 3,
  container: 4,
  ttl: 5,
  ttlSequential: 6,
} as const;

/** One name of a caller, such as `ip` and `10.0.0.1`. */
export interface Identity {
  readonly scheme: string;
  readonly id: string;
}

/** Grants the `Perm` bits in `perms` to the callers that match. */
export interface AclEntry extends Identity {
  readonly perms: number;
}

/** The ACL that allows everything. Most nodes have it, so it is decoded and checked only once. */
export const OPEN_ACL: readonly AclEntry[] = [{ perms: Perm.all, scheme: "world", id: "anyone" }];

/** The metadata of a node, as clients see it. Times are Unix ms. */
export interface Stat {
  readonly czxid: number;
  readonly mzxid: number;
  readonly ctime: number;
  readonly mtime: number;
  readonly version: number;
  readonly cversion: number;
  readonly aversion: number;
  readonly ephemeralOwner: number;
  readonly dataLength: number;
  readonly numChildren: number;
  readonly pzxid: number;
}
