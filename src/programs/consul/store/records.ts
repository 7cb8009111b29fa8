// The records in the cluster. The folder's README lists their keys. Fields have Consul's names.

import { anything, boolean, type Decoder, duration, integer, listOf, mapOf } from "./schema.ts";
import { nullable, struct, text, uint64 } from "./schema.ts";

/** The service of which each agent is an instance. */
export const OWN_SERVICE = "consul";
/** The check that says whether the agent of a node runs. */
export const AGENT_CHECK = "serfHealth";
/** Consul's limit on the output of a check. */
export const OUTPUT_CHARACTERS_MAX = 4096;

/** The Consul properties of a key. A key for which all are zero has no such record. */
export const KEY_META = struct({
  Flags: uint64,
  LockIndex: integer,
  /** Has a copy of the session's settings, because the lock may be released after its end. */
  Holder: nullable(struct({ ID: text, Behavior: text, LockDelay: duration })),
  /** Set if one transaction deleted and created the key, which the cluster sees as an update. */
  CreateIndex: integer,
});
/** A decoded `KEY_META`. */
export type KeyMeta = ReturnType<typeof KEY_META>;

/** The checks of instances on which a session depends. */
export const SERVICE_CHECKS = nullable(listOf(struct({ ID: text, Namespace: text })));

/** A session. It never changes after it was created. */
export const SESSION = struct({
  ID: text,
  Name: text,
  Node: text,
  LockDelay: duration,
  Behavior: text,
  TTL: text,
  Checks: listOf(text),
  NodeChecks: nullable(listOf(text)),
  ServiceChecks: SERVICE_CHECKS,
  /** The user that created the session; empty without authentication. */
  Owner: text,
  /** The session ends after this long without a renewal; 0 for never. */
  LifetimeMs: integer,
});
/** A decoded `SESSION`. */
export type SessionRecord = ReturnType<typeof SESSION>;

/** A host in the catalog, with or without an agent. */
export const NODE = struct({
  ID: text,
  Node: text,
  Address: text,
  TaggedAddresses: mapOf(text),
  Meta: mapOf(text),
});
/** A decoded `NODE`. */
export type NodeRecord = ReturnType<typeof NODE>;

/** A running `skein consul`. `Process` names its host and its listener. */
export const AGENT = struct({
  Node: text,
  Address: text,
  Port: integer,
  Process: text,
  /** The process has ended. Until its lease expires, the node stays healthy for a successor. */
  IsStopped: boolean,
});
/** A decoded `AGENT`. */
export type AgentRecord = ReturnType<typeof AGENT>;

/** One instance of a service. */
export const SERVICE = struct({
  Node: text,
  ID: text,
  Service: text,
  Tags: listOf(text),
  Address: text,
  TaggedAddresses: mapOf(struct({ Address: text, Port: integer })),
  Meta: mapOf(text),
  /** With `Ports`, the default one. */
  Port: integer,
  Ports: nullable(listOf(struct({ Name: text, Port: integer, Default: boolean }))),
  SocketPath: text,
  Weights: nullable(struct({ Passing: integer, Warning: integer })),
  Locality: nullable(struct({ Region: text, Zone: text })),
  EnableTagOverride: boolean,
  /** True if it was registered with the agent of its node, and not through the catalog. */
  IsLocal: boolean,
  /** True if a file in `--config-dir` defines it. */
  IsFromFile: boolean,
  /** The tags in that file, if the catalog may override them. */
  FileTags: nullable(listOf(text)),
});
/** A decoded `SERVICE`. */
export type ServiceRecord = ReturnType<typeof SERVICE>;

/** How a check is run. */
export const DEFINITION = struct({
  TTL: duration,
  HTTP: text,
  Method: text,
  Header: mapOf(listOf(text)),
  Body: text,
  DisableRedirects: boolean,
  TCP: text,
  TCPUseTLS: boolean,
  GRPC: text,
  GRPCUseTLS: boolean,
  TLSServerName: text,
  TLSSkipVerify: boolean,
  Interval: duration,
  Timeout: duration,
  SuccessBeforePassing: integer,
  FailuresBeforeCritical: integer,
  DeregisterCriticalServiceAfter: duration,
});
/** A decoded `DEFINITION`. Its durations are in nanoseconds. */
export type Definition = ReturnType<typeof DEFINITION>;

/** A health check with its last result. */
export const CHECK = struct({
  Node: text,
  CheckID: text,
  Name: text,
  Status: text,
  Notes: text,
  Output: text,
  /** Empty for a check of the whole node. */
  ServiceID: text,
  ServiceName: text,
  ServiceTags: listOf(text),
  Type: text,
  Definition: nullable(DEFINITION),
  /** True if the agent of its node maintains it. No other check is ever run. */
  IsLocal: boolean,
  IsFromFile: boolean,
  /** The user that has registered a probe; empty without authentication. */
  Owner: text,
});
/** A decoded `CHECK`. */
export type CheckRecord = ReturnType<typeof CHECK>;

/** When the TTL checks of one instance, or of the node itself, expire. No query shows it. */
export const DEADLINE = struct({
  Node: text,
  ServiceID: text,
  /** By a hash of the check's id. */
  UnixMs: mapOf(integer),
});

/** One page of the removals that an agent knew at `Revision`; see handover.ts. */
export const HANDOVER_PAGE = struct({
  Revision: integer,
  Removals: listOf(struct({ Topic: text, Revision: integer })),
  IsLast: boolean,
});
/** A decoded `HANDOVER_PAGE`. */
export type HandoverRecord = ReturnType<typeof HANDOVER_PAGE>;

/** The ids of all checks on which a session depends. */
export function checksOfSession(session: SessionRecord): string[] {
  const { Checks, NodeChecks, ServiceChecks } = session;
  return [...Checks, ...(NodeChecks ?? []), ...(ServiceChecks ?? []).map(({ ID }) => ID)];
}

/** Keeps what Consul can show of the client library's metadata: plain values, and `tags`. */
const metadata: Decoder<Readonly<Record<string, string | string[]>>> = (value, name) => {
  const fields = typeof value === "object" && !Array.isArray(value) ? value : null;
  const kept: [string, string | string[]][] = [];
  for (const [key, each] of Object.entries(mapOf(anything)(fields, name) ?? {})) {
    if (typeof each !== "object") {
      kept.push([key, typeof each === "string" ? each : JSON.stringify(each)]);
    } else if (key === "tags" && Array.isArray(each)) {
      kept.push([key, each.filter((tag) => typeof tag === "string")]);
    }
  }
  return Object.fromEntries(kept);
};

/**
 * A healthy instance in the client library's registry. `Consul` marks a copy from a catalog, and
 * `CopiedFrom` is the `--prefix` of that catalog.
 */
export const LISTED = struct({
  Op: integer,
  Addr: text,
  Metadata: metadata,
  Consul: boolean,
  CopiedFrom: text,
});
/** An instance in that registry whose check fails. */
export const FAILING = struct({ address: text, error: text, Consul: boolean, CopiedFrom: text });
