/** A table of all messages whose contents are compared. */

/**
 * How a field is written and printed. `id`: a number that the server may have chosen; it is printed
 * by a name. `any`: a value that may differ between the servers. A name with a capital letter is
 * that of a message.
 */
export type FieldType =
  | "int"
  | "bool"
  | "bytes"
  | "string"
  | "id"
  | "any"
  | `${Uppercase<string>}${string}`;
type FieldSpec = readonly [name: string, type: FieldType, repeated?: "repeated"];
/** The fields of a message, by number. */
export type MessageSpec = Readonly<Record<number, FieldSpec>>;

const OP: MessageSpec = {
  1: ["range", "Range"],
  2: ["put", "Put"],
  3: ["delete", "Delete"],
  4: ["txn", "Txn"],
};

/** The messages by name, with the field numbers of etcd's `rpc.proto` and `kv.proto`. */
export const MESSAGES: Readonly<Record<string, MessageSpec>> = {
  Range: {
    1: ["key", "bytes"],
    2: ["range_end", "bytes"],
    3: ["limit", "int"],
    4: ["revision", "int"],
    5: ["sort_order", "int"],
    6: ["sort_target", "int"],
    7: ["serializable", "bool"],
    8: ["keys_only", "bool"],
    9: ["count_only", "bool"],
    10: ["min_mod", "int"],
    11: ["max_mod", "int"],
    12: ["min_create", "int"],
    13: ["max_create", "int"],
  },
  Put: {
    1: ["key", "bytes"],
    2: ["value", "bytes"],
    3: ["lease", "id"],
    4: ["prev_kv", "bool"],
    5: ["ignore_value", "bool"],
    6: ["ignore_lease", "bool"],
  },
  Delete: { 1: ["key", "bytes"], 2: ["range_end", "bytes"], 3: ["prev_kv", "bool"] },
  Compare: {
    1: ["result", "int"],
    2: ["target", "int"],
    3: ["key", "bytes"],
    4: ["version", "int"],
    5: ["create", "int"],
    6: ["mod", "int"],
    7: ["value", "bytes"],
    8: ["lease", "id"],
    64: ["range_end", "bytes"],
  },
  Op: OP,
  Txn: {
    1: ["compare", "Compare", "repeated"],
    2: ["success", "Op", "repeated"],
    3: ["failure", "Op", "repeated"],
  },
  Compaction: { 1: ["revision", "int"], 2: ["physical", "bool"] },
  HashKV: { 1: ["revision", "int"] },
  Alarm: { 1: ["action", "int"], 2: ["member", "int"], 3: ["alarm", "int"] },
  Header: {
    1: ["cluster_id", "int"],
    2: ["member_id", "int"],
    3: ["revision", "int"],
    4: ["raft_term", "any"],
  },
  KeyValue: {
    1: ["key", "bytes"],
    2: ["create", "int"],
    3: ["mod", "int"],
    4: ["version", "int"],
    5: ["value", "bytes"],
    6: ["lease", "id"],
  },
  RangeResponse: {
    1: ["header", "Header"],
    2: ["kvs", "KeyValue", "repeated"],
    3: ["more", "bool"],
    4: ["count", "int"],
  },
  RangeStreamResponse: { 1: ["range_response", "RangeResponse"] },
  PutResponse: { 1: ["header", "Header"], 2: ["prev_kv", "KeyValue"] },
  DeleteRangeResponse: {
    1: ["header", "Header"],
    2: ["deleted", "int"],
    3: ["prev_kvs", "KeyValue", "repeated"],
  },
  OpResponse: {
    1: ["range", "RangeResponse"],
    2: ["put", "PutResponse"],
    3: ["delete", "DeleteRangeResponse"],
    4: ["txn", "TxnResponse"],
  },
  TxnResponse: {
    1: ["header", "Header"],
    2: ["succeeded", "bool"],
    3: ["responses", "OpResponse", "repeated"],
  },
  HashKVResponse: {
    1: ["header", "Header"],
    2: ["hash", "int"],
    3: ["compact_revision", "int"],
    4: ["hash_revision", "int"],
  },
  AlarmMember: { 1: ["member", "int"], 2: ["alarm", "int"] },
  AlarmResponse: { 1: ["header", "Header"], 2: ["alarms", "AlarmMember", "repeated"] },
  Watch: { 1: ["create", "WatchCreate"], 2: ["cancel", "WatchCancel"], 3: ["progress", "Empty"] },
  WatchCreate: {
    1: ["key", "bytes"],
    2: ["range_end", "bytes"],
    3: ["start", "int"],
    4: ["progress_notify", "bool"],
    // A packed list: one byte for each filter.
    5: ["filters", "bytes"],
    6: ["prev_kv", "bool"],
    7: ["watch_id", "int"],
    8: ["fragment", "bool"],
  },
  WatchCancel: { 1: ["watch_id", "int"] },
  Event: { 1: ["type", "int"], 2: ["kv", "KeyValue"], 3: ["prev_kv", "KeyValue"] },
  LeaseGrant: { 1: ["ttl", "int"], 2: ["id", "id"] },
  LeaseGrantResponse: {
    1: ["header", "Header"],
    2: ["id", "id"],
    3: ["ttl", "int"],
    4: ["error", "string"],
  },
  Lease: { 1: ["id", "id"] },
  LeaseTimeToLive: { 1: ["id", "id"], 2: ["keys", "bool"] },
  LeaseTimeToLiveResponse: {
    1: ["header", "Header"],
    2: ["id", "id"],
    3: ["ttl", "int"],
    4: ["granted", "int"],
    5: ["key", "bytes", "repeated"],
  },
  LeaseLeasesResponse: { 1: ["header", "Header"], 2: ["lease", "Lease", "repeated"] },
  LeaseKeepAlives: { 1: ["requests", "Lease", "repeated"] },
  LeaseKeepAliveResponse: { 1: ["header", "Header"], 2: ["id", "id"], 3: ["ttl", "int"] },
  Unlock: { 1: ["key", "bytes"] },
  LockResponse: { 1: ["header", "Header"], 2: ["key", "bytes"] },
  Lock: { 1: ["name", "bytes"], 2: ["lease", "id"] },
  Campaign: { 1: ["name", "bytes"], 2: ["lease", "id"], 3: ["value", "bytes"] },
  LeaderKey: {
    1: ["name", "bytes"],
    2: ["key", "bytes"],
    3: ["created", "int"],
    4: ["lease", "id"],
  },
  CampaignResponse: { 1: ["header", "Header"], 2: ["leader", "LeaderKey"] },
  Proclaim: { 1: ["leader", "LeaderKey"], 2: ["value", "bytes"] },
  Resign: { 1: ["leader", "LeaderKey"] },
  Leader: { 1: ["name", "bytes"] },
  LeaderResponse: { 1: ["header", "Header"], 2: ["kv", "KeyValue"] },
  Name: { 1: ["name", "string"] },
  User: { 1: ["name", "string"], 2: ["password", "string"] },
  UserAdd: { 1: ["name", "string"], 2: ["password", "string"], 3: ["options", "UserOptions"] },
  UserOptions: { 1: ["no_password", "bool"] },
  UserRole: { 1: ["name", "string"], 2: ["role", "string"] },
  Permission: { 1: ["type", "int"], 2: ["key", "bytes"], 3: ["range_end", "bytes"] },
  RoleGrant: { 1: ["name", "string"], 2: ["perm", "Permission"] },
  RoleRevoke: { 1: ["name", "string"], 2: ["key", "bytes"], 3: ["range_end", "bytes"] },
  NamesResponse: { 1: ["header", "Header"], 2: ["name", "string", "repeated"] },
  RoleGetResponse: { 1: ["header", "Header"], 2: ["perm", "Permission", "repeated"] },
  AuthStatusResponse: { 1: ["header", "Header"], 2: ["enabled", "bool"], 3: ["revision", "int"] },
  AuthenticateResponse: { 1: ["header", "Header"], 2: ["token", "any"] },
  Empty: {},
  HeaderOnly: { 1: ["header", "Header"] },
  StatusResponse: {
    1: ["header", "Header"],
    2: ["version", "string"],
    3: ["db_size", "any"],
    4: ["leader", "int"],
    5: ["raft_index", "any"],
    6: ["raft_term", "any"],
    7: ["raft_applied_index", "any"],
    8: ["errors", "string", "repeated"],
    9: ["db_size_in_use", "any"],
    10: ["is_learner", "bool"],
    11: ["storage_version", "string"],
    12: ["db_size_quota", "int"],
    13: ["downgrade", "Downgrade"],
  },
  Downgrade: { 1: ["enabled", "bool"], 2: ["target", "string"] },
  HashResponse: { 1: ["header", "Header"], 2: ["hash", "int"] },
  SnapshotResponse: {
    1: ["header", "Header"],
    2: ["remaining_bytes", "int"],
    3: ["blob", "bytes"],
    4: ["version", "string"],
  },
};
