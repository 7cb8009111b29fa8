import type { Fields } from "../schema.ts";
import type { Call, Step } from "../steps.ts";
import { LOCKS, type Values } from "./values.ts";

/** Makes random fields for a call about locks or elections. */
export function makeLockFields(values: Values, call: Call): Fields {
  const { name, lease, key } = values.pick(LOCKS);
  switch (call) {
    case "Lock":
      return { name, lease };
    case "Unlock":
      return { key };
    case "Campaign":
      return { name, lease, value: values.value() };
    case "Leader":
      return { name };
    default: {
      const created = values.chance(0.8) ? ({ base: "elected", delta: 0 } as const) : 0n;
      const leader = { name, key, created, lease };
      return call === "Resign" ? { leader } : { leader, value: values.value() };
    }
  }
}

/**
 * Keeps a step clear of two intended differences. Skein does not release or proclaim a key that a
 * put has taken from its lease, so such a key is deleted first. Its Unlock reads the key for that,
 * which a write-only user may not, so root calls it.
 */
export function withinLockRules(step: Step): readonly Step[] {
  const { call, fields } = step;
  if (call !== "Unlock" && call !== "Resign" && call !== "Proclaim") return [step];
  const named = ((fields["leader"] as Fields | undefined) ?? fields)["key"];
  const { key, lease } = LOCKS.find((lock) => lock.key === named)!;
  const hasItsLease = { result: 0n, target: 4n, key, lease };
  const cleanup: Step = {
    call: "Txn",
    fields: { compare: [hasItsLease], failure: [{ delete: { key } }] },
  };
  const { caller: _, ...asRoot } = step;
  return [cleanup, call === "Unlock" ? asRoot : step];
}
