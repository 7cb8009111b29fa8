/** ZooKeeper's ephemeral and sequential nodes. */
import { leaseId, nonEmpty } from "../arguments.ts";
import { compare, ops } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import { waitingFor, within } from "../transport/within.ts";
import type { KeyValue, LeaseRef, OpResult, Value } from "../types.ts";
import type { ClientView } from "../view.ts";
import type { Session } from "../concurrency/session.ts";
import { limitOptionsOf } from "../transport/options.ts";

/** Numbers are padded to this width, as in ZooKeeper, so that keys sort in their order. */
const SEQUENCE_DIGITS = 10;

/**
 * Creates a key that is deleted when the session ends. Returns false, and changes nothing, if the
 * key exists and does not belong to this session. So it is safe to repeat after an error.
 */
export async function createEphemeral(
  session: Session,
  key: string,
  value: Value = "",
  options: CallOptions = {},
): Promise<boolean> {
  const lease = leaseId(session, "session");
  const success = [ops.put(key, value, { lease })];
  const ifOwn = ops.txn({ compare: [compare.lease(key, "=", lease)], success });
  const parts = { compare: [compare.createRevision(key, "=", 0)], success, failure: [ifOwn] };
  const { succeeded, responses } = await session.client.kv.runTxn(parts, options);
  return succeeded || (responses[0]?.kind === "txn" && responses[0].result.succeeded);
}

/**
 * Creates the key `PREFIX + NUMBER` and returns it. Numbers start at 1, rise in the order of
 * creation, and are never reused. With `lease` (or a session), the key is also ephemeral. All
 * prefixes in a directory `DIR/` share one counter, the key `DIR.sequence`.
 * The user needs permission for that key too. Concurrent callers retry until each has a number,
 * which is slow for more than a few dozen. After `Unavailable`, the key may have been created.
 */
export async function createSequential(
  client: ClientView,
  prefix: string,
  value: Value = "",
  options: { readonly lease?: LeaseRef } & CallOptions = {},
): Promise<string> {
  const call = limitOptionsOf(options, { lease: "other" });
  const { lease = 0n } = options;
  const slash = nonEmpty(prefix, "prefix").lastIndexOf("/");
  const counterKey = `${prefix.slice(0, Math.max(slash, 0))}.sequence`;
  const { kv, platform } = client;
  const explain = waitingFor(`a number from "${counterKey}"`, client);
  const limits = { ...call, platform, explain, call: "createSequential", key: prefix };
  return within(limits, async (signal) => {
    let counter = await kv.get(counterKey, { signal });
    for (let next = (counter?.number() ?? 0) + 1; ;) {
      const key = prefix + String(next).padStart(SEQUENCE_DIGITS, "0");
      const parts = {
        compare: [
          compare.modRevision(counterKey, "=", counter?.modRevision ?? 0),
          // The counter can lag: a copy of the directory lacks it, and a namespace has its own.
          compare.createRevision(key, "=", 0),
        ],
        success: [ops.put(counterKey, next), ops.put(key, value, { lease })],
        failure: [ops.get(counterKey)],
      };
      const { succeeded, responses } = await kv.runTxn(parts, { signal });
      if (succeeded) return key;
      counter = keysOf(responses[0])[0] ?? null;
      next = Math.max(next, counter?.number() ?? 0) + 1;
    }
  });
}

/** The keys in the response to an `ops.get`. */
export function keysOf(response: OpResult | undefined): readonly KeyValue[] {
  return response?.kind === "range" ? response.result.kvs : [];
}
