// Consul's operations on keys, for `/v1/kv` and `/v1/txn`. Names and values are byte strings.

import { isDeepStrictEqual } from "node:util";
import { goQuote } from "../../../base/go/go-text.ts";
import { lossyText } from "../../../base/text.ts";
import { type Need, PENDING, type WritePlan } from "../store/plan.ts";
import type { KeyMeta } from "../store/records.ts";
import { NS_PER_MS } from "../store/schema.ts";
import type { Stored } from "../store/state.ts";
import { DELAYS, KEY_METAS, keyIn, RIGHTS, sessionKey, VALUES } from "../store/tables.ts";

/** Consul's limit. A session may ask for more, and gets this. */
const LOCK_DELAY_MS_MAX = 60_000;
const NO_META: KeyMeta = { Flags: "0", LockIndex: 0, Holder: null, CreateIndex: 0 };

/** A key as Consul shows it. An index may be `PENDING`. */
export interface Pair extends KeyMeta {
  readonly Key: string;
  readonly Value: string;
  readonly ModifyIndex: number;
}

/** One operation, in the form of `/v1/txn`. */
export interface KeyOp {
  readonly Verb: string;
  readonly Key: string;
  readonly Value: string;
  readonly Flags: string;
  readonly Index: number;
  readonly Session: string;
}

/** Consul's text for a condition that does not hold, or for an operation that is not valid. */
export type KeyFailure = string | { readonly invalid: string };
/** The resulting keys of an operation, or its failure. */
export type KeyOutcome = Pair[] | KeyFailure;

/** False for metadata that a deleted key has left behind. */
function belongsTo(value: Stored<string>, meta: Stored<KeyMeta>): boolean {
  return meta.modRevision === PENDING || meta.modRevision >= value.createRevision;
}

/** Joins the two records of a key. */
export function pairOf(value: Stored<string>, meta: Stored<KeyMeta> | undefined): Pair {
  const { Flags, LockIndex, Holder, CreateIndex } =
    meta && belongsTo(value, meta) ? meta.record : NO_META;
  return {
    Key: value.key.slice(VALUES.dir.length),
    Value: value.record,
    Flags,
    LockIndex,
    Holder,
    CreateIndex: CreateIndex === PENDING ? meta!.modRevision : CreateIndex || value.createRevision,
    ModifyIndex: value.modRevision,
  };
}

/** Invariant: metadata is written only together with its value, so one guard covers both. */
function read(plan: WritePlan, name: string): Pair | undefined {
  const value = plan.get(keyIn(VALUES, name));
  return value && pairOf(value, plan.peek(keyIn(KEY_METAS, name)));
}

function write(
  plan: WritePlan,
  { Key, Value, Flags }: Pick<Pair, "Key" | "Value" | "Flags">,
  LockIndex: number,
  Holder: KeyMeta["Holder"],
): Pair[] {
  const before = read(plan, Key);
  const isUnchanged = isDeepStrictEqual(before, { ...before, Value, Flags, LockIndex, Holder });
  if (isUnchanged && !plan.writesUnchangedKeys) return [before!];
  const created = before?.CreateIndex ?? PENDING;
  const createdInCluster = plan.state.get(keyIn(VALUES, Key))?.createRevision ?? PENDING;
  const meta = {
    Flags,
    LockIndex,
    Holder,
    CreateIndex: created === createdInCluster ? 0 : created,
  };
  plan.write(keyIn(VALUES, Key), Value);
  plan.write(keyIn(KEY_METAS, Key), isDeepStrictEqual(meta, NO_META) ? undefined : meta);
  return [read(plan, Key)!];
}

function quote(bytes: string): string {
  return lossyText(goQuote(bytes));
}

/** The permission on its key that an operation needs. */
export function needOf({ Verb, Key }: KeyOp): Need {
  const action = /^(get|check)/.test(Verb) ? "get" : Verb.startsWith("delete") ? "delete" : "put";
  return { action, key: keyIn(VALUES, Key), prefix: Verb.endsWith("-tree") };
}

/** True while nobody may lock the key, because the session of its last holder has ended. */
export function isDelayed(plan: WritePlan, name: string): boolean {
  const delay = plan.peek(keyIn(DELAYS, name));
  return delay !== undefined && plan.nowMs < delay.seenMs + delay.record.Ms;
}

/** Why `op` must not be tried, or null. Consul checks this before it runs any operation. */
export function refusalOf(plan: WritePlan, { Verb, Key }: KeyOp): KeyFailure | null {
  if (Key === "" && !Verb.endsWith("-tree")) return { invalid: "Must provide key" };
  return Verb === "lock" && isDelayed(plan, Key)
    ? `failed to lock key ${quote(Key)} due to lock delay`
    : null;
}

/** Adds an operation that has passed `refusalOf` to the plan. */
export function applyKeyOp(plan: WritePlan, op: KeyOp): KeyOutcome {
  const { Verb, Index, Session } = op;
  const key = keyIn(VALUES, op.Key);
  if (Verb === "get-tree") return readTree(plan, key);
  if (Verb === "delete-tree") {
    plan.deleteTree(key);
    return [];
  }
  const pair = read(plan, op.Key);
  const name = quote(op.Key);
  switch (Verb) {
    case "set":
    case "cas":
      if (Verb === "cas" && Index !== (pair?.ModifyIndex ?? 0))
        return `failed to set key ${name}, index is stale`;
      // Locks are advisory. As in Consul, a plain write keeps the holder and resets the lock index.
      return write(plan, op, 0, pair?.Holder ?? null);
    case "delete":
    case "delete-cas":
      if (Verb === "delete-cas" && pair && Index !== pair.ModifyIndex)
        return `failed to delete key ${name}, index is stale`;
      plan.delete(key);
      return [];
    case "lock":
    case "unlock":
      return changeLock(plan, op, pair);
    case "get":
      return pair ? [pair] : `key ${name} doesn't exist`;
    case "get-or-empty":
      return [pair ?? { ...NO_META, Key: op.Key, Value: "", ModifyIndex: 0 }];
    case "check-not-exists":
      return pair ? `key ${name} exists` : [];
    case "check-index":
      if (!pair) return `failed to check index, key ${name} doesn't exist`;
      if (pair.ModifyIndex === Index) return [pair];
      return (
        `failed index check for key ${name}, ` +
        `current modify index ${pair.ModifyIndex} != ${Index}`
      );
    case "check-session": {
      if (!pair) return `failed to check session, key ${name} doesn't exist`;
      // The locks of a session that has ended may not all be released yet.
      const holder = pair.Holder && plan.get(sessionKey(pair.Holder.ID)) ? pair.Holder.ID : "";
      if (holder === Session) return [pair];
      return `failed session check for key ${name}, current session "${holder}" != "${Session}"`;
    }
    default:
      return { invalid: `unknown KV verb "${Verb}"` };
  }
}

function readTree(plan: WritePlan, prefix: string): Pair[] {
  plan.guardTree(prefix);
  const written = [...plan.writes.keys()].filter((key) => key.startsWith(prefix));
  const keys = new Set([...plan.state.under(prefix).map(({ key }) => key), ...written]);
  return [...keys].sort().flatMap((key) => read(plan, key.slice(VALUES.dir.length)) ?? []);
}

/** Invariant: a key gets a holder only while it has none, and while that session exists. */
function changeLock(plan: WritePlan, op: KeyOp, pair: Pair | undefined): KeyOutcome {
  if (op.Session === "") return { invalid: "missing session" };
  const session = plan.get(sessionKey(op.Session))?.record;
  if (session) plan.needs.push({ action: "put", key: RIGHTS.session(session.Owner) });
  const isHolder = session !== undefined && pair?.Holder?.ID === session.ID;
  if (op.Verb === "unlock") {
    if (isHolder) return write(plan, op, pair.LockIndex, null);
    return `failed to unlock key ${quote(op.Key)}, lock isn't held, or is held by another session`;
  }
  if (!session) return { invalid: `invalid session "${op.Session}"` };
  if (pair?.Holder && !isHolder) return `failed to lock key ${quote(op.Key)}, lock is already held`;
  // The guard of an absent key misses that it was locked and deleted again in the meantime.
  if (!pair) plan.guardTree(DELAYS.dir);
  const { ID, Behavior, LockDelay } = session;
  if (Behavior === "delete") plan.needs.push({ action: "delete", key: keyIn(VALUES, op.Key) });
  return write(plan, op, (pair?.LockIndex ?? 0) + (isHolder ? 0 : 1), { ID, Behavior, LockDelay });
}

/** Removes the metadata of a deleted key, and releases the lock of a session that has ended. */
export function repairKey(plan: WritePlan, meta: Stored<KeyMeta>): void {
  const name = meta.key.slice(KEY_METAS.dir.length);
  const value = plan.get(keyIn(VALUES, name));
  if (!value || !belongsTo(value, meta)) return plan.delete(meta.key);
  const { Holder, LockIndex } = meta.record;
  if (Holder === null || plan.get(sessionKey(Holder.ID))) return;
  if (Holder.Behavior === "delete") plan.delete(value.key);
  else write(plan, pairOf(value, meta), LockIndex, null);
  const Ms = Math.min(Math.ceil(Holder.LockDelay / NS_PER_MS), LOCK_DELAY_MS_MAX);
  if (Ms > 0) plan.write(keyIn(DELAYS, name), { Ms, Session: Holder.ID });
}
