// Where each kind of record is stored, how it is found, and which permission protects it.
// Keys are byte strings (one character per byte), relative to the program's prefix.

import { byteBuffer, byteText, toByteString } from "../../../base/text.ts";
import { AGENT, CHECK, checksOfSession, FAILING, KEY_META, LISTED } from "./records.ts";
import { DEADLINE, HANDOVER_PAGE, NODE, SERVICE, SESSION } from "./records.ts";
import { type Decoder, integer, struct, text } from "./schema.ts";

/** A key, or a prefix of keys or links, whose records have the type `T`. */
export type Key<T = unknown> = string & { readonly recordType?: T };

/** One kind of record. */
export interface Table<T = unknown> {
  readonly dir: Key<T>;
  readonly decode: Decoder<T>;
  /** A record at any other key is malformed. */
  keyOf?(record: T): string;
  /** Its positions in the secondary index. */
  linksOf?(record: T, key: string): string[];
  /** The key on which a caller needs a permission to read or change the record. */
  rightOf?(record: T): string;
}

/** An id as one part of a key. The part contains no slash, space or `@`. */
export function idPart(id: string): string {
  return /^[\w.:-]*$/.test(id) ? id : toByteString(id.replace(/[%/@ ]/g, encodeURIComponent));
}

/** Like `idPart`, for the name of a node or service. Names ignore case. */
export function namePart(name: string): string {
  return idPart(name.toLowerCase());
}

/** The key `name` in a table. */
export function keyIn<T>({ dir }: Table<T>, name: string): Key<T> {
  return dir + name;
}

/** The keys for permissions. Nothing is stored there, so a permission cannot forge a record. */
export const RIGHTS = {
  service: (name: string) => `services/${namePart(name)}/`,
  node: (name: string) => `nodes/${namePart(name)}/`,
  session: (owner: string) => `sessions/${idPart(owner)}/`,
} as const;

type TableOf<D extends Decoder<unknown>> = Table<ReturnType<D>>;
type KeyOf<D extends Decoder<unknown>> = Key<ReturnType<D>>;

/** Prefixes in the secondary index. Parts end with a space, which gives Consul's sort order. */
export const LINKS = {
  instances: (service: string): KeyOf<typeof SERVICE> => `instances ${namePart(service)} `,
  /** The service id "" selects the checks of the node itself. */
  checks: (node: string, serviceId: string): KeyOf<typeof CHECK> =>
    `checks ${namePart(node)} ${idPart(serviceId)} `,
  /** The sessions that depend on the node or check with this key. */
  sessions: (key: string): KeyOf<typeof SESSION> => `sessions ${key} `,
  locks: (keyOfSession: string): KeyOf<typeof KEY_META> => `locks ${keyOfSession} `,
} as const;

/** The values of Consul's keys, as byte strings. All other tables hold JSON. */
export const VALUES: Table<string> = { dir: "kv/", decode: text };

/** The flags and locks, by key. */
export const KEY_METAS: TableOf<typeof KEY_META> = {
  dir: "state/keys/",
  decode: KEY_META,
  linksOf: ({ Holder }, key) => (Holder === null ? [] : [LINKS.locks(sessionKey(Holder.ID)) + key]),
};

/** By key: its lock delay, and the session whose end has started the delay. */
export const DELAYS: Table<{ readonly Ms: number; readonly Session: string }> = {
  dir: "state/delays/",
  decode: struct({ Ms: integer, Session: text }),
};

/** The sessions, by id. */
export const SESSIONS: TableOf<typeof SESSION> = {
  dir: "state/sessions/",
  decode: SESSION,
  keyOf: ({ ID }) => sessionKey(ID),
  linksOf(session) {
    const checks = checksOfSession(session).map((id) => checkKey(session.Node, id));
    return [nodeKey(session.Node), ...checks].map((key) => LINKS.sessions(key) + session.ID);
  },
  rightOf: ({ Owner }) => RIGHTS.session(Owner),
};

/** By session: an empty text, which each renewal writes again. */
export const RENEWALS: Table<string> = { dir: "state/renewals/", decode: text };

/** The nodes, by name. */
export const NODES: TableOf<typeof NODE> = {
  dir: "state/nodes/",
  decode: NODE,
  keyOf: ({ Node }) => nodeKey(Node),
  rightOf: ({ Node }) => RIGHTS.node(Node),
};

/** Each record is attached to the lease of its agent. */
export const AGENTS: TableOf<typeof AGENT> = {
  dir: "state/agents/",
  decode: AGENT,
  keyOf: ({ Node }) => agentKey(Node),
};

/** The instances, by node and id. */
export const SERVICES: TableOf<typeof SERVICE> = {
  dir: "state/services/",
  decode: SERVICE,
  keyOf: ({ Node, ID }) => serviceKey(Node, ID),
  linksOf: ({ Service, Node, ID }) => [`${LINKS.instances(Service)}${namePart(Node)} ${ID}`],
  rightOf: ({ Service }) => RIGHTS.service(Service),
};

/** The checks, by node and id. */
export const CHECKS: TableOf<typeof CHECK> = {
  dir: "state/checks/",
  decode: CHECK,
  keyOf: ({ Node, CheckID }) => checkKey(Node, CheckID),
  linksOf: ({ Node, ServiceID, CheckID }) => [LINKS.checks(Node, ServiceID) + CheckID],
  rightOf: ({ Node, ServiceID, ServiceName }) =>
    ServiceID === "" ? RIGHTS.node(Node) : RIGHTS.service(ServiceName),
};

/** By node and instance. Only an agent without a data directory writes them. */
export const DEADLINES: TableOf<typeof DEADLINE> = {
  dir: "state/deadlines/",
  decode: DEADLINE,
  keyOf: ({ Node, ServiceID }) => deadlineKey(Node, ServiceID),
};

/** One record with an empty text. Its revision is the lowest index of a query. */
export const FLOOR: Table<string> = { dir: "state/floor", decode: text };
/** One record, which each page replaces. */
export const HANDOVER: TableOf<typeof HANDOVER_PAGE> = {
  dir: "state/handover",
  decode: HANDOVER_PAGE,
};
/** One record with a random text, which tells this history of the cluster from a restored one. */
export const HISTORY_MARK: Table<string> = { dir: "state/epoch", decode: text };

/** The client library's registry. In the cluster, it has a prefix of its own. */
export const REGISTRY: TableOf<typeof LISTED> = { dir: "registry/", decode: LISTED };
/** The instances of that registry whose checks fail. */
export const FAILURES: TableOf<typeof FAILING> = { dir: "registry/.failing/", decode: FAILING };

const TABLES: readonly Table[] = [
  VALUES,
  SERVICES,
  CHECKS,
  FAILURES,
  REGISTRY,
  KEY_METAS,
  DELAYS,
  SESSIONS,
  RENEWALS,
  NODES,
  AGENTS,
  HISTORY_MARK,
  DEADLINES,
  FLOOR,
  HANDOVER,
];

/** The table that `key` belongs to. */
export function tableOf(key: string): Table | undefined {
  return TABLES.find(({ dir }) => key.startsWith(dir));
}

/** The key of a session. */
export const sessionKey = (id: string) => keyIn(SESSIONS, namePart(id));
/** The key of a node. */
export const nodeKey = (node: string) => keyIn(NODES, namePart(node));
/** The key of a node's agent. */
export const agentKey = (node: string) => keyIn(AGENTS, namePart(node));
/** Without `id`, the prefix of all instances on the node. */
export const serviceKey = (node: string, id = "") =>
  keyIn(SERVICES, `${namePart(node)}/${idPart(id)}`);
/** Without `id`, the prefix of all checks on the node. */
export const checkKey = (node: string, id = "") => keyIn(CHECKS, `${namePart(node)}/${idPart(id)}`);
/** Without `serviceId`, the key for the node's own checks, and the prefix of the other keys. */
export const deadlineKey = (node: string, serviceId = "") =>
  keyIn(DEADLINES, `${namePart(node)}/${idPart(serviceId)}`);

/** The key on which a caller needs a permission for an entry. */
export function rightOf({
  key,
  record,
}: {
  readonly key: string;
  readonly record: unknown;
}): string {
  return tableOf(key)!.rightOf?.(record) ?? key;
}

/** The prefixes in the cluster, as byte strings. An empty `registry` turns the registry off. */
export interface Prefixes {
  readonly own: string;
  readonly registry: string;
}

/** The key in the cluster for a relative key. */
export function clusterKey({ own, registry }: Prefixes, key: string): Buffer {
  const isRegistry = key.startsWith(REGISTRY.dir);
  return byteBuffer(isRegistry ? registry + key.slice(REGISTRY.dir.length) : own + key);
}

/** The reverse of `clusterKey`. Null for a key that belongs to no table. */
export function relativeKey({ own, registry }: Prefixes, bytes: Uint8Array): string | null {
  const full = byteText(bytes);
  if (!full.startsWith(own)) return REGISTRY.dir + full.slice(registry.length);
  const key = full.slice(own.length);
  return key.startsWith(REGISTRY.dir) || tableOf(key) === undefined ? null : key;
}
