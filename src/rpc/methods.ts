/** The method table: everything that is known about a method without running it. */
import { assert } from "../base/assert.ts";
import { methodEntries, type MethodEntry } from "../proto/gen/services.ts";
import { AUTH_METHODS } from "./method-table/auth-methods.ts";
import type { Lane, MethodRules } from "./method-table/columns.ts";
import { ETCD_METHODS } from "./method-table/etcd-methods.ts";
import { SKEIN_METHODS } from "./method-table/skein-methods.ts";

/** Whether a method has one request or several, and one response or several. */
export type MethodKind = MethodEntry["kind"];

/** Scales a front end's memory limits, so that bulk calls are refused first and renewals last. */
export const LANE_MEMORY_FACTORS: Readonly<Record<Lane, number>> = {
  liveness: 9 / 8,
  normal: 1,
  bulk: 7 / 8,
};

/** One row of the method table. */
export interface RpcMethod extends MethodEntry, MethodRules {
  /** The index in the table. */
  readonly id: number;
  /** The gRPC path without its leading slash, such as `etcdserverpb.KV/Range`. */
  readonly path: string;
}

const RULES = { ...ETCD_METHODS, ...AUTH_METHODS, ...SKEIN_METHODS };

/** The path of a method in `METHODS`. */
export type MethodPath = keyof typeof RULES;

/** The paths of the methods whose row has `Value` in `Column`. */
export type PathWith<Column extends keyof MethodRules, Value extends MethodRules[Column]> = {
  [Path in MethodPath]: (typeof RULES)[Path][Column] extends Value ? Path : never;
}[MethodPath];

/** The methods that the service leaves to its `KeySpace`. */
export type KeySpaceMethod = Extract<MethodPath, `skeinpb.${"Federation" | "Shards"}/${string}`>;

/** The decoded request of a method. */
export type RequestOf<Path extends MethodPath> = ReturnType<(typeof RULES)[Path]["decode"]>;

/** Every method of the API, indexed by method id. */
export const METHODS: readonly RpcMethod[] = methodEntries.map((entry, id) => {
  const path = `${entry.service}/${entry.name}`;
  const rules: MethodRules | undefined = RULES[path as MethodPath];
  assert(rules !== undefined, "every method needs a row in the method table");
  return { ...entry, ...rules, id, path };
});

const IDS: ReadonlyMap<string, number> = new Map(METHODS.map(({ path, id }) => [path, id]));

/** Returns the id of a method that is known to exist. */
export function methodIdOf(path: string): number {
  const id = IDS.get(path);
  assert(id !== undefined, "unknown method");
  return id;
}

/** True if the client sends a stream of messages instead of one request. */
export function isClientStreaming({ kind }: RpcMethod): boolean {
  return kind === "bidiStream" || kind === "clientStream";
}
