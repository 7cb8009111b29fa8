/**
 * What becomes of a queue's item once a consumer has claimed it.
 *
 * `NAME/attempts/ID` counts the deliveries before each begins, so that a crash counts too. For a
 * backoff, the claim moves to a lease that nobody renews. So no clocks have to agree, and every
 * consumer skips the item. The consumer that fails sets the item aside, or else the next one does.
 */
import { retry } from "../concurrency/retry.ts";
import type { Session } from "../concurrency/session.ts";
import { EtcdError, isRefusal } from "../errors.ts";
import { jsonBytes } from "../json.ts";
import { compare, type Op, ops } from "../ops.ts";
import type { KeyValue } from "../types.ts";
import type { ItemKeys } from "./queue-keys.ts";

/** The first retry is immediate, because a consumer that was killed also counts as a failure. */
export const BACKOFF_FROM_ATTEMPTS = 2;
/** The backoff doubles from 2 s up to this, so that a repaired job is not held up for long. */
const BACKOFF_S_MAX = 60;
/** Follows the count once the backoff after that attempt has begun. */
const DELAYED = " delayed";

/** The keys as they were right after the claim. */
interface Claimed {
  readonly claim: KeyValue;
  readonly item: KeyValue;
  readonly attempts: KeyValue | undefined;
}

interface Policy {
  readonly maxAttempts: number;
  readonly report: (error: unknown) => void;
}

/** The number of deliveries in an item's `attempts` key. */
export function attemptsOf(record: KeyValue | undefined): number {
  return Number.parseInt(record?.text() ?? "", 10) || 0;
}

/** One claim of an item by one session. */
export class Delivery {
  readonly keys: ItemKeys;
  readonly item: KeyValue;
  /** Includes this delivery once `begin` has allowed it. */
  attempts: number;
  readonly #session: Session;
  readonly #claimed: Claimed;
  readonly #policy: Policy;

  constructor(session: Session, keys: ItemKeys, claimed: Claimed, policy: Policy) {
    this.keys = keys;
    this.item = claimed.item;
    this.attempts = attemptsOf(claimed.attempts);
    this.#session = session;
    this.#claimed = claimed;
    this.#policy = policy;
  }

  /** Counts this attempt. Returns false if the item was set aside instead, or has changed. */
  async begin(signal: AbortSignal): Promise<boolean> {
    const { claim, attempts: record } = this.#claimed;
    if (!isReadable(this.item)) {
      await this.#moveToDeadLetters("is not JSON", signal);
      return false;
    }
    // The claim itself has counted the first attempt, which saves a write for most items.
    if (record?.modRevision === claim.createRevision) return true;
    const hasWaited = record?.text().endsWith(DELAYED) === true;
    if (this.isSetAsideOnFailure && (!hasWaited || this.#isLastAttempt)) {
      await this.setAside(signal);
      return false;
    }
    this.attempts += 1;
    return this.#ifStillClaimed([ops.put(this.keys.attempts, this.attempts)], signal);
  }

  /** False if the item may be taken again at once. */
  get isSetAsideOnFailure(): boolean {
    return this.#isLastAttempt || this.attempts >= BACKOFF_FROM_ATTEMPTS;
  }

  get #isLastAttempt(): boolean {
    return this.attempts >= this.#policy.maxAttempts;
  }

  /** After a failed attempt: starts the backoff, or moves the item to the dead letters. */
  setAside(signal: AbortSignal): Promise<void> {
    if (this.#isLastAttempt) return this.#moveToDeadLetters("has reached maxAttempts", signal);
    return this.#delay(Math.min(2 ** (this.attempts - 1), BACKOFF_S_MAX), signal);
  }

  /** Gives up the claim, and takes back the count of this delivery. */
  async undo(signal: AbortSignal): Promise<void> {
    const { claim, attempts } = this.keys;
    const earlier = this.attempts - 1;
    // Any backoff after the earlier attempts is over.
    const recount = earlier === 0 ? ops.delete(attempts) : ops.put(attempts, earlier + DELAYED);
    await this.#ifStillClaimed([recount, ops.delete(claim)], signal);
  }

  async #delay(seconds: number, signal: AbortSignal): Promise<void> {
    const { client } = this.#session;
    const lease = await retry(client.platform, signal, (attempt) =>
      client.lease.grant(seconds, { signal: attempt }),
    );
    const { claim, attempts } = this.keys;
    const writes = [ops.put(claim, "", { lease }), ops.put(attempts, `${this.attempts}${DELAYED}`)];
    await this.#ifStillClaimed(writes, signal);
  }

  async #moveToDeadLetters(reason: string, signal: AbortSignal): Promise<void> {
    const { kv, platform } = this.#session.client;
    const { id, item, claim, attempts, dead, freeId } = this.keys;
    // Another producer may reuse an id, and its earlier dead letter must survive.
    const isTaken = await retry(platform, signal, (own) => kv.exists(dead, { signal: own }));
    const target = isTaken ? `${dead}-${this.item.modRevision}` : dead;
    const removals = [...[item, claim, attempts].map((key) => ops.delete(key)), ...freeId];
    try {
      if (await this.#ifStillClaimed([ops.put(target, this.item.value), ...removals], signal)) {
        this.#policy.report(new Error(`item ${id} ${reason}, and was moved to "${target}"`));
      }
    } catch (cause) {
      if (!(cause instanceof EtcdError && isRefusal(cause))) throw cause;
      // An item at the size limit or a quota cannot be copied, and must not block the others.
      const message = `item ${id} ${reason}, but cannot be moved: ${cause.message}`;
      this.#policy.report(new Error(message, { cause }));
      await this.#delay(BACKOFF_S_MAX, signal);
    }
  }

  /** The claim's revision keeps a write that arrives late away from this session's next claim. */
  async #ifStillClaimed(success: readonly Op[], signal: AbortSignal): Promise<boolean> {
    const { kv, platform } = this.#session.client;
    const { claim, item } = this.keys;
    const conditions = [
      compare.lease(claim, "=", this.#session),
      compare.createRevision(claim, "=", this.#claimed.claim.createRevision),
      compare.modRevision(item, "=", this.item.modRevision),
    ];
    const { succeeded } = await retry(platform, signal, (attempt) =>
      kv.runTxn({ compare: conditions, success }, { signal: attempt }),
    );
    return succeeded;
  }
}

function isReadable(item: KeyValue): boolean {
  try {
    item.json();
  } catch {
    return false;
  }
  // `json` replaces invalid UTF-8.
  return typeof jsonBytes(item.value) === "string";
}
