// Where etcd 3.6 answers otherwise than 3.7, and Skein follows 3.7 because that breaks no client.

import type { Fields } from "../schema.ts";
import type { Step } from "../steps.ts";

const LEFT_OUT: ReadonlySet<string> = new Set([
  // 3.6 does not have it.
  "RangeStream",
  // It names the server's version.
  "Status",
  // 3.6 answers only root.
  "AuthStatus",
]);

/** Removes those requests, and damaged ones, for which 3.6 has another protobuf library. */
export function forEtcd36(program: readonly Step[]): Step[] {
  return program
    .filter(({ call, damage }) => !LEFT_OUT.has(call) && damage === undefined)
    .map((step) => ({ ...step, fields: withoutEmptyEnds(step.fields) as Fields }));
}

/** 3.6 takes an explicitly empty `range_end` to mean all later keys. Encoders omit such a field. */
function withoutEmptyEnds(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutEmptyEnds);
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
  const kept = Object.entries(value).filter(
    ([name, each]) => name !== "range_end" || (each as Uint8Array).length > 0,
  );
  return Object.fromEntries(kept.map(([name, each]) => [name, withoutEmptyEnds(each)]));
}
