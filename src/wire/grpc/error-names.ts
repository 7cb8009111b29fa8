// A gRPC status has only a coarse code and a text. This is the one place that reads the texts, so
// that all other code compares names.

/** etcd's error texts and their names. The text alone decides, as in etcd's own client. */
const NAME_BY_MESSAGE = {
  "etcdserver: key is not provided": "EmptyKey",
  "etcdserver: key not found": "KeyNotFound",
  "etcdserver: value is provided": "ValueProvided",
  "etcdserver: lease is provided": "LeaseProvided",
  "etcdserver: too many operations in txn request": "TooManyOps",
  "etcdserver: duplicate key given in txn request": "DuplicateKey",
  "etcdserver: invalid client api version": "InvalidClientAPIVersion",
  "etcdserver: invalid sort option": "InvalidSortOption",
  "etcdserver: mvcc: required revision has been compacted": "Compacted",
  "etcdserver: mvcc: required revision is a future revision": "FutureRev",
  "etcdserver: mvcc: database space exceeded": "NoSpace",
  "etcdserver: requested lease not found": "LeaseNotFound",
  "etcdserver: lease already exists": "LeaseExist",
  "etcdserver: too large lease TTL": "LeaseTTLTooLarge",
  "etcdserver: member ID already exist": "MemberExist",
  "etcdserver: Peer URLs already exists": "PeerURLExist",
  "etcdserver: re-configuration failed due to not enough started members": "MemberNotEnoughStarted",
  "etcdserver: given member URLs are invalid": "MemberBadURLs",
  "etcdserver: member not found": "MemberNotFound",
  "etcdserver: can only promote a learner member": "MemberNotLearner",
  "etcdserver: can only promote a learner member which is in sync with leader": "LearnerNotReady",
  "etcdserver: too many learner members in cluster": "TooManyLearners",
  "etcdserver: cluster ID mismatch": "ClusterIDMismatch",
  "etcdserver: request is too large": "RequestTooLarge",
  "etcdserver: too many requests": "RequestTooManyRequests",
  "etcdserver: root user does not exist": "RootUserNotExist",
  "etcdserver: root user does not have root role": "RootRoleNotExist",
  "etcdserver: user name already exists": "UserAlreadyExist",
  "etcdserver: user name is empty": "UserEmpty",
  "etcdserver: user name not found": "UserNotFound",
  "etcdserver: role name already exists": "RoleAlreadyExist",
  "etcdserver: role name not found": "RoleNotFound",
  "etcdserver: role name is empty": "RoleEmpty",
  "etcdserver: authentication failed, invalid user ID or password": "AuthFailed",
  "etcdserver: permission not given": "PermissionNotGiven",
  "etcdserver: permission denied": "PermissionDenied",
  "etcdserver: role is not granted to the user": "RoleNotGranted",
  "etcdserver: permission is not granted to the role": "PermissionNotGranted",
  "etcdserver: authentication is not enabled": "AuthNotEnabled",
  "etcdserver: invalid auth token": "InvalidAuthToken",
  "etcdserver: invalid auth management": "InvalidAuthMgmt",
  "etcdserver: revision of auth store is old": "AuthOldRevision",
  "etcdserver: no leader": "NoLeader",
  "etcdserver: not leader": "NotLeader",
  "etcdserver: leader changed": "LeaderChanged",
  "etcdserver: not capable": "NotCapable",
  "etcdserver: server stopped": "Stopped",
  "etcdserver: request timed out": "Timeout",
  "etcdserver: request timed out, possibly due to previous leader failure":
    "TimeoutDueToLeaderFail",
  "etcdserver: request timed out, possibly due to connection lost": "TimeoutDueToConnectionLost",
  "etcdserver: request timed out, waiting for the applied index took too long":
    "TimeoutWaitAppliedIndex",
  "etcdserver: unhealthy cluster": "Unhealthy",
  "etcdserver: corrupt cluster": "Corrupt",
  "etcdserver: rpc not supported for learner": "NotSupportedForLearner",
  "etcdserver: bad leader transferee": "BadLeaderTransferee",
  "etcdserver: wrong downgrade target version format": "WrongDowngradeVersionFormat",
  "etcdserver: invalid downgrade target version": "InvalidDowngradeTargetVersion",
  "etcdserver: cluster version not found during downgrade": "ClusterVersionUnavailable",
  "etcdserver: cluster has a downgrade job in progress": "DowngradeInProcess",
  "etcdserver: no inflight downgrade job": "NoInflightDowngrade",
} as const;

/** Texts that etcd's client does not name, most of them because a part of the text varies. */
const NAME_BY_PATTERN = [
  // It comes first, because its text contains a prefix that a client has chosen.
  [/^skein: prefix quota exceeded: /, "PrefixQuotaExceeded"],
  [/^skein: .*; retry with backoff, or raise --rate-limit-per-\w+$/s, "RateLimited"],
  [/larger than max|^skein: the reply is above/, "MessageTooLarge"],
  [/the position is not in this cluster's history/, "OtherHistory"],
  [/^auth: authentication failed/, "AuthFailed"],
  // etcd passes these on without its usual prefix from some methods.
  [/^auth: user name is empty$/, "UserEmpty"],
  [/^auth: invalid auth token$/, "InvalidAuthToken"],
  [/^auth: permission denied$/, "PermissionDenied"],
  [/^raft proposal dropped$/, "ProposalDropped"],
  [/^skein: this console is read-only/, "ReadOnlyConsole"],
] as const;

/** The names that etcd's client has for the errors of a server. */
export type EtcdErrorName = (typeof NAME_BY_MESSAGE)[keyof typeof NAME_BY_MESSAGE];
/** All names that `isErrorNamed` knows. */
export type ErrorName = EtcdErrorName | (typeof NAME_BY_PATTERN)[number][1];

/** The name of a status text that etcd defines; undefined for any other text. */
export function etcdErrorName(text: string): EtcdErrorName | undefined {
  const names: Partial<Record<string, EtcdErrorName>> = NAME_BY_MESSAGE;
  return Object.hasOwn(names, text) ? names[text] : undefined;
}

/** True if `error`, from the client, the JSON gateway or a peer, has one of these names. */
export function isErrorNamed(error: unknown, ...names: readonly ErrorName[]): boolean {
  const { message, grpcMessage: text = message } = (error ?? {}) as Record<string, unknown>;
  if (typeof text !== "string") return false;
  const name = etcdErrorName(text) ?? NAME_BY_PATTERN.find(([pattern]) => pattern.test(text))?.[1];
  return name !== undefined && names.includes(name);
}
