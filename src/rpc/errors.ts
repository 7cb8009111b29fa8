import type { ProtoError } from "../proto/wire.ts";
import { Code } from "./rpc.ts";

/** An expected failure as the client sees it. */
export interface WireError {
  readonly code: Code;
  readonly message: string;
}

/** The same as `unreadableRequest`, for a message of a stream. */
export const UNREADABLE_MESSAGE = "grpc: failed to unmarshal the received message: ";

/** gRPC's error text for a unary request that cannot be decoded. */
export function unreadableRequest(error: ProtoError): string {
  return `grpc: error unmarshalling request: ${error.message}`;
}

function failure(code: Code, message: string): WireError {
  return { code, message };
}

/** The refusal by `--quota-prefix-percent`. `prefix` is the printable name of an account. */
export function prefixQuotaExceeded(prefix: string): WireError {
  const name = prefix.startsWith("(") ? prefix : `(${prefix})`;
  return failure(
    Code.resourceExhausted,
    `skein: prefix quota exceeded: one prefix holds too much of the database ${name}, so ` +
      "nothing was written; delete keys there and compact, or raise --quota-backend-bytes",
  );
}

/** The one table from internal failures to gRPC codes and etcd's exact texts. */
export const WIRE_ERRORS = {
  emptyKey: failure(Code.invalidArgument, "etcdserver: key is not provided"),
  keyNotFound: failure(Code.invalidArgument, "etcdserver: key not found"),
  valueProvided: failure(Code.invalidArgument, "etcdserver: value is provided"),
  leaseProvided: failure(Code.invalidArgument, "etcdserver: lease is provided"),
  tooManyOps: failure(Code.invalidArgument, "etcdserver: too many operations in txn request"),
  duplicateKey: failure(Code.invalidArgument, "etcdserver: duplicate key given in txn request"),
  invalidSortOption: failure(Code.invalidArgument, "etcdserver: invalid sort option"),
  invalidClientApiVersion: failure(Code.invalidArgument, "etcdserver: invalid client api version"),
  compacted: failure(Code.outOfRange, "etcdserver: mvcc: required revision has been compacted"),
  futureRevision: failure(
    Code.outOfRange,
    "etcdserver: mvcc: required revision is a future revision",
  ),
  noSpace: failure(Code.resourceExhausted, "etcdserver: mvcc: database space exceeded"),
  diskFull: failure(
    Code.resourceExhausted,
    "skein: this member's disk is almost full; free space on it, or use another member",
  ),
  pagesHeld: failure(
    Code.failedPrecondition,
    "skein: a snapshot download or a long read has kept old data in the database file for a " +
      "minute; wait for it or end it, and defragment again",
  ),
  diskHung: failure(
    Code.unavailable,
    "skein: this member's disk does not complete its writes; use another member, and check the " +
      "device and the file system of the data directory",
  ),
  leaseNotFound: failure(Code.notFound, "etcdserver: requested lease not found"),
  leaseExists: failure(Code.failedPrecondition, "etcdserver: lease already exists"),
  leaseTtlTooLarge: failure(Code.outOfRange, "etcdserver: too large lease TTL"),
  requestTooLarge: failure(Code.invalidArgument, "etcdserver: request is too large"),
  // Declared ResourceExhausted; 3.7.1 sends Unknown, since gRPC does not know the error's type.
  tooManyRequests: failure(Code.unknown, "etcdserver: too many requests"),
  shardRulePrefix: failure(
    Code.invalidArgument,
    "skein: the prefix of a rule must have 1 to 1024 bytes",
  ),
  shardRuleOverlap: failure(
    Code.failedPrecondition,
    "skein: the prefix overlaps that of another rule; remove that rule first",
  ),
  tooManyFields: failure(
    Code.invalidArgument,
    "skein: the request has too many fields; send each field, filter or URL only once",
  ),
  shardRulesTooMany: failure(
    Code.resourceExhausted,
    "skein: a cluster can have at most 100 rules; remove one first",
  ),
  shardRuleInUse: failure(
    Code.failedPrecondition,
    "skein: the prefix has keys or history; delete its keys, then compact at a later revision",
  ),
  shardReadTooLarge: failure(
    Code.resourceExhausted,
    "skein: the reply is above this member's memory budget; use a limit, or RangeStream",
  ),
  shardReplyTooLarge: failure(
    Code.resourceExhausted,
    "skein: the reply or the rewritten values would be above this member's memory budget, " +
      "so nothing was written; ask for fewer keys",
  ),
  tooMuchWork: failure(
    Code.invalidArgument,
    "skein: the transaction reads or rewrites so much that it would hold up all writes; " +
      "split it, or raise --max-txn-repeated-keys",
  ),
  // Specific to Skein: etcd builds such a reply regardless of the memory it needs. Node's `etcd3`
  // repeats a write after ResourceExhausted, and no client does so after DataLoss.
  replyTooLarge: failure(
    Code.dataLoss,
    "skein: the reply of this request is too large for the memory that is left, and any writes " +
      "are done; ask for fewer values at a time, or raise --memory-limit",
  ),
  readReplyTooLarge: failure(
    Code.resourceExhausted,
    "skein: the reply of this request is too large, ask for fewer keys",
  ),
  // Unavailable makes clients resume their watches, and assume that a write may have been applied.
  evicted: failure(
    Code.unavailable,
    "skein: the call was ended because memory is short and this client holds the most; " +
      "make fewer calls at a time, or raise --memory-limit",
  ),
  handlerFault: failure(
    Code.internal,
    "skein: the server failed while it handled this request; its log has the cause",
  ),
  damaged: failure(
    Code.dataLoss,
    "skein: DAMAGED_PAGE: this member cannot read a page of its database; " +
      "skeinctl endpoint status shows the remedy",
  ),
  replyDamaged: damagedReply("the request was applied"),
  replyDamagedUnwritten: damagedReply("the transaction's compares held and it wrote nothing"),
  elseReplyDamaged: damagedReply("a compare failed and the writes of the else branch were applied"),
  elseReplyDamagedUnwritten: damagedReply("a compare failed and the transaction wrote nothing"),
  /** Clients must not repeat this write at another member, because this one cannot apply it. */
  writeDamaged: failure(
    Code.dataLoss,
    "skein: DAMAGED_PAGE: nothing was written, because the request compares or keeps a value or " +
      "lease in a damaged page; overwrite that key with a plain put, or delete it",
  ),
  /**
   * This member has met a damaged page, and another member may be able to answer. The code is
   * Unavailable, so that etcd's clients retry the read at their next endpoint.
   */
  damagedHere: failure(
    Code.unavailable,
    "skein: DAMAGED_PAGE: this member cannot read a page of its database; try another member",
  ),
  noLeader: failure(Code.unavailable, "etcdserver: no leader"),
  notCapable: failure(Code.failedPrecondition, "etcdserver: not capable"),
  stopped: failure(Code.unavailable, "etcdserver: server stopped"),
  timeout: failure(Code.unavailable, "etcdserver: request timed out"),
  leaderFailed: failure(
    Code.unavailable,
    "etcdserver: request timed out, possibly due to previous leader failure",
  ),
  connectionLost: failure(
    Code.unavailable,
    "etcdserver: request timed out, possibly due to connection lost",
  ),
  // etcd's answer to a write that found no leader. Only `CallTable.sendBack` sends it for a write.
  leaderless: failure(Code.deadlineExceeded, "context deadline exceeded"),
  appliedTimeout: failure(
    Code.unavailable,
    "etcdserver: request timed out, waiting for the applied index took too long",
  ),
  corrupt: failure(Code.dataLoss, "etcdserver: corrupt cluster"),
  authNotEnabled: failure(Code.failedPrecondition, "etcdserver: authentication is not enabled"),
  authFailed: failure(
    Code.invalidArgument,
    "etcdserver: authentication failed, invalid user ID or password",
  ),
  permissionDenied: failure(Code.permissionDenied, "etcdserver: permission denied"),
  invalidAuthToken: failure(Code.unauthenticated, "etcdserver: invalid auth token"),
  authOldRevision: failure(Code.invalidArgument, "etcdserver: revision of auth store is old"),
  passwordTooLong: failure(Code.unknown, "bcrypt: password length exceeds 72 bytes"),
  // etcd has no such limit.
  authBusy: failure(
    Code.resourceExhausted,
    "skein: too many passwords or tokens are waiting to be checked; try again later",
  ),
  // etcd has no such error: it panics.
  nameTooLong: failure(Code.invalidArgument, "skein: a name may have at most 32768 bytes"),
  userEmpty: failure(Code.invalidArgument, "etcdserver: user name is empty"),
  userExists: failure(Code.failedPrecondition, "etcdserver: user name already exists"),
  userNotFound: failure(Code.failedPrecondition, "etcdserver: user name not found"),
  roleEmpty: failure(Code.invalidArgument, "etcdserver: role name is empty"),
  roleExists: failure(Code.failedPrecondition, "etcdserver: role name already exists"),
  roleNotFound: failure(Code.failedPrecondition, "etcdserver: role name not found"),
  roleNotGranted: failure(Code.failedPrecondition, "etcdserver: role is not granted to the user"),
  permissionNotGiven: failure(Code.invalidArgument, "etcdserver: permission not given"),
  permissionNotGranted: failure(
    Code.failedPrecondition,
    "etcdserver: permission is not granted to the role",
  ),
  invalidAuthManagement: failure(Code.invalidArgument, "etcdserver: invalid auth management"),
  rootUserMissing: failure(Code.failedPrecondition, "etcdserver: root user does not exist"),
  rootRoleMissing: failure(
    Code.failedPrecondition,
    "etcdserver: root user does not have root role",
  ),
  noPasswordUser: failure(
    Code.unknown,
    "auth: authentication failed, password was given for no password user",
  ),
  userTakesNoPassword: failure(
    Code.failedPrecondition,
    "skein: the user was created with --no-password and cannot have one; delete the user, " +
      "and add it again with a password",
  ),
  memberNotFound: failure(Code.notFound, "etcdserver: member not found"),
  memberExists: failure(Code.failedPrecondition, "etcdserver: member ID already exist"),
  peerUrlExists: failure(Code.failedPrecondition, "etcdserver: Peer URLs already exists"),
  memberNotLearner: failure(
    Code.failedPrecondition,
    "etcdserver: can only promote a learner member",
  ),
  tooManyLearners: failure(
    Code.failedPrecondition,
    "etcdserver: too many learner members in cluster",
  ),
  memberBadUrls: failure(Code.invalidArgument, "etcdserver: given member URLs are invalid"),
  // Declared FailedPrecondition; 3.7.1 sends Unknown.
  notEnoughStarted: failure(
    Code.unknown,
    "etcdserver: re-configuration failed due to not enough started members",
  ),
  unhealthyCluster: failure(Code.unavailable, "etcdserver: unhealthy cluster"),
  learnerNotReady: failure(
    Code.failedPrecondition,
    "etcdserver: can only promote a learner member which is in sync with leader",
  ),
  memberNeeded: failure(
    Code.failedPrecondition,
    "skein: a shard would lose its quorum without this member; " +
      "start the members that are down, or run skeinctl shard drain first; " +
      "if half of a shard's members are lost for good, restore a snapshot",
  ),
  lastUndrained: failure(
    Code.failedPrecondition,
    "skein: no other member could take the shards; add a member, or undo a drain",
  ),
  demotionDisabled: failure(
    Code.failedPrecondition,
    "skein: demotion is off; run skeinctl feature enable member-demotion",
  ),
  memberNotVoter: failure(Code.failedPrecondition, "skein: the member is a learner already"),
  lastVoter: failure(
    Code.failedPrecondition,
    "skein: cannot demote the last voter; promote another member first",
  ),
  learnerUnsupported: failure(Code.failedPrecondition, "etcdserver: rpc not supported for learner"),
  notLeader: failure(Code.failedPrecondition, "etcdserver: not leader"),
  badLeaderTransferee: failure(Code.failedPrecondition, "etcdserver: bad leader transferee"),
  leaderTransferTimeout: failure(
    Code.unknown,
    "etcdserver: request timed out, leader transfer took too long",
  ),
  featureUnknown: failure(
    Code.invalidArgument,
    "skein: unknown feature; skeinctl feature status lists the supported ones",
  ),
  downgradeActionUnknown: failure(Code.unknown, "etcdserver: unknown method"),
  downgradeVersionFormat: failure(
    Code.invalidArgument,
    "etcdserver: wrong downgrade target version format",
  ),
  downgradeTargetInvalid: failure(
    Code.invalidArgument,
    "etcdserver: invalid downgrade target version",
  ),
  clusterVersionUnavailable: failure(
    Code.failedPrecondition,
    "etcdserver: cluster version not found during downgrade",
  ),
  downgradeInProgress: failure(
    Code.failedPrecondition,
    "etcdserver: cluster has a downgrade job in progress",
  ),
  downgradeTooFar: failure(
    Code.failedPrecondition,
    "skein: cannot downgrade below 3.6; replace the members with etcd 3.6 and downgrade there",
  ),
  downgradeWithFeatures: failure(
    Code.failedPrecondition,
    "skein: cannot downgrade while a Skein feature is enabled; run skeinctl feature disable first",
  ),
  membersChanged: failure(
    Code.failedPrecondition,
    "skein: a member was added while the feature was being enabled; try again",
  ),
  settingsTooLarge: failure(
    Code.failedPrecondition,
    "skein: too many delete denials; replace several with one prefix",
  ),
  denialDisabled: failure(
    Code.failedPrecondition,
    "skein: delete denial is off; run skeinctl feature enable delete-denial",
  ),
  denialsExist: failure(
    Code.failedPrecondition,
    "skein: delete denials exist; remove them first with skeinctl role allow-delete",
  ),
  federationInUse: failure(
    Code.failedPrecondition,
    "skein: only a primary without standbys and witness can disable federation; remove them first",
  ),
  notSharded: failure(
    Code.failedPrecondition,
    "skein: this cluster has no shards; only a new cluster can have --shards",
  ),
  notFederated: failure(
    Code.failedPrecondition,
    "skein: this cluster is in no federation; start a new cluster with --standby-of to begin one",
  ),
  denialNotFound: failure(
    Code.failedPrecondition,
    "skein: the role has no denial for exactly this range; see skeinctl role list-denials",
  ),
  denialOfRoot: failure(Code.invalidArgument, "skein: the root role cannot be denied deletion"),
  denialRangeEmpty: failure(
    Code.invalidArgument,
    "skein: the key must not be empty, and the range end must be greater than the key",
  ),
  rangeStreamSort: failure(Code.unimplemented, "RangeStream does not support custom sort orders"),
  rangeStreamFilter: failure(Code.unimplemented, "RangeStream does not support revision filters"),
} as const;

/** The errors of limits that have another code than ResourceExhausted. */
const OTHER_LIMITS: ReadonlySet<string> = new Set(
  (
    [
      "tooManyRequests",
      "requestTooLarge",
      "tooManyOps",
      "tooManyFields",
      "tooMuchWork",
      "evicted",
    ] as const
  ).map((name) => WIRE_ERRORS[name].message),
);

const AUTH_REFUSALS: ReadonlySet<string> = new Set(
  (["userEmpty", "invalidAuthToken", "authOldRevision", "permissionDenied"] as const).map(
    (name) => WIRE_ERRORS[name].message,
  ),
);

/** True for the text of an error that refuses a call for its identity or its permissions. */
export function isAuthRefusal(message: string): boolean {
  return AUTH_REFUSALS.has(message);
}

const RATE_FLAG = /--rate-limit-per-\w+$/u;

/**
 * Names the limit that has ended a call with this status, or returns null if none has. The name is
 * the error's text without its remedy, and without the sizes and names that differ between calls.
 */
export function limitOf(code: Code, message: string): string | null {
  // A rate limit ends a Watch call with Unavailable.
  const isFull = code === Code.resourceExhausted;
  const rateFlag = isFull || code === Code.unavailable ? RATE_FLAG.exec(message) : null;
  if (rateFlag !== null) return rateFlag[0];
  return isFull || OTHER_LIMITS.has(message) ? message.split(/;| \(/u, 1)[0]! : null;
}

/**
 * The error of an applied entry whose reply needs a damaged page. The code is DataLoss because
 * clients do not retry it. A retry would apply the entry twice.
 */
function damagedReply(outcome: string): WireError {
  return failure(
    Code.dataLoss,
    `skein: DAMAGED_PAGE: ${outcome}, but this member cannot read a value for its reply; ` +
      "skeinctl endpoint status shows the remedy",
  );
}
