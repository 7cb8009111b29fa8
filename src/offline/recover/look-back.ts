// Checks the keys of a base against the entries before it. These cannot be replayed, since the
// state before them is compacted. But the last entry that wrote a key must have left it as the base
// has it, and each later entry that names the key must have had no effect on it.

import { newSpan } from "../../base/span.ts";
import { byteBuffer, byteText } from "../../base/text.ts";
import type { DeleteRangeRequest, PutRequest } from "../../proto/gen/etcdserverpb.ts";
import { decodeKeyValue, type KeyValue } from "../../proto/gen/mvccpb.ts";
import type { OfflineState } from "../../state/apply/offline-state.ts";
import { ROOT } from "../../state/auth/auth-store.ts";
import { Comparer } from "../../state/kv/txn/compare.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import { hasMoreRevisionsThanEntries } from "../../storage/salvage/log-point.ts";
import { storedRange } from "../snapshot-reader.ts";
import type { Base } from "./base.ts";
import type { Findings, Trial } from "./findings.ts";
import type { Leases } from "./leases.ts";
import type { PutIndex } from "./put-index.ts";
import {
  changesAuth,
  covers,
  expectedRevision,
  type Guard,
  isSame,
  type LoggedRequest,
  mayHaveStored,
  requestOf,
  type Writes,
  writesOf,
} from "./requests.ts";

/** The walk ends at this many keys, which take about 100 MB, or at this many deleted ranges. */
const KEYS_MAX = 1_000_000;
const RANGES_MAX = 2000;

/** A key at a revision; null if it does not exist. The bytes are valid until the next read. */
export function keyAt(
  store: KvStore,
  key: Uint8Array,
  revision = store.currentRevision,
): KeyValue | null {
  const state = newKeyState();
  const stored = newSpan();
  if (!store.find(newSpan(key), revision, state) || !store.readKeyValue(state, stored)) return null;
  return decodeKeyValue(stored.bytes, stored.start, stored.end);
}

/** Walks the log from a base backwards. */
export class LookBack {
  /** The number of keys whose value an entry has confirmed. */
  confirmedKeys = 0;
  /** True if the base has a put that occurs once in the log, at a revision that fits its entry. */
  hasAnchor = false;
  readonly #puts: PutIndex;
  readonly #state: OfflineState;
  readonly #base: Base;
  readonly #findings: Findings;
  readonly #leases: Leases;
  readonly #comparer: Comparer;
  /** The keys for which an entry was found that can have left them as they are. */
  readonly #explained = new Set<string>();
  readonly #ranges = new Map<string, DeleteRangeRequest>();
  /** Keys that the base lacks although an entry wrote them, unless they had a lease before it. */
  readonly #missing = new Set<string>();
  readonly #grantedLater = new Set<bigint>();
  readonly #authChanges: number[];
  /** Up to this entry, an alarm or a change of the login rules may have refused any request. */
  readonly #unknownUpTo: number;

  constructor({ evidence, state, base, findings }: Trial, leases: Leases) {
    this.#puts = evidence.puts;
    this.#leases = leases;
    this.#state = state;
    this.#base = base;
    this.#findings = findings;
    this.#comparer = new Comparer(state.store);
    const { events } = base.run;
    this.#authChanges = events
      .filter(({ request }) => changesAuth(request))
      .map(({ index }) => index);
    const isBarrier = ({ index, request }: LoggedRequest): boolean =>
      request.case === "authDisable" || (request.case === "alarm" && index <= base.index);
    this.#unknownUpTo =
      state.schema.alarms.length > 0 ? Infinity : (events.findLast(isBarrier)?.index ?? 0);
  }

  /** Records each contradiction. */
  run(onProgress: (done: number, total: number) => void): void {
    const { run, index: start } = this.#base;
    for (let index = start; index >= run.first; index--) {
      if (this.#explained.size >= KEYS_MAX || this.#ranges.size >= RANGES_MAX) {
        // Checksums or a digest already prove the keys of an exact base of this directory.
        if (this.#base.trust === "exact" && this.#base.isGiven !== true) break;
        this.#findings.doubt(
          "earlierEntries",
          `the entries up to ${index} were too many to compare`,
        );
        break;
      }
      onProgress(start - index, start - run.first + 1);
      const logged = requestOf(run.entry(index));
      if (logged === null) continue;
      if (logged.request.case === "leaseGrant") this.#grantedLater.add(logged.request.value.id);
      this.#check(logged, writesOf(logged.request));
    }
    for (const key of this.#missing)
      this.#findings.refute(
        "earlierEntries",
        "keys that the log wrote are missing",
        byteBuffer(key),
      );
    this.#findings.prove(
      "earlierEntries",
      `${this.confirmedKeys} keys are as their entries put them`,
    );
  }

  /** True if an entry can have deleted this key, which the base lacks. */
  explainsAbsence(key: Uint8Array): boolean {
    return (
      this.#explained.has(byteText(key)) ||
      [...this.#ranges.values()].some((range) => covers(range, key))
    );
  }

  #check(logged: LoggedRequest, writes: Writes): void {
    const { store } = this.#state;
    const open = writes.puts.filter(({ put }) => !this.#explainsByPut(put, logged.index));
    for (const { range, guard } of writes.deletes) {
      const name = `${range.key.length} ${byteText(range.key)}${byteText(range.rangeEnd)}`;
      for (const { key, modRevision } of storedRange(store, range, store.currentRevision)) {
        if (this.#explained.has(byteText(key))) continue;
        const runs = this.#runs(guard, key);
        // Above the compaction, a lost tombstone would have left a gap.
        const needsProof =
          this.#base.trust === "linked" && modRevision <= this.#base.compactRevision;
        if (runs === false || !(needsProof || (runs === true && this.#wasAccepted(logged, writes))))
          continue;
        this.#findings.refute("earlierEntries", "keys that the log deleted are still there", key);
      }
      if (range.rangeEnd.length > 0)
        this.#ranges.set(name, {
          ...range,
          key: range.key.slice(),
          rangeEnd: range.rangeEnd.slice(),
        });
      else if (keyAt(store, range.key) === null) this.#explained.add(byteText(range.key));
    }
    for (const { put, guard } of open) {
      if (this.#explained.has(byteText(put.key))) continue;
      const kv = keyAt(store, put.key);
      if (kv === null && this.explainsAbsence(put.key)) continue;
      const wasWritten = this.#runs(guard, put.key) === true && this.#wasAccepted(logged, writes);
      // A client that names a key's revision has seen the key.
      const wasSeen = this.#base.trust === "linked" && (expectedRevision(guard, put.key) ?? 0) > 0;
      if (kv === null && (wasWritten || wasSeen)) this.#missing.add(byteText(put.key));
      else if (wasWritten)
        this.#findings.refute("earlierEntries", "keys lack a change that the log made", put.key);
    }
  }

  /** Returns true if the put's key is explained, by this put or by a later entry. */
  #explainsByPut(put: PutRequest, index: number): boolean {
    const name = byteText(put.key);
    if (this.#explained.has(name)) return true;
    const kv = keyAt(this.#state.store, put.key);
    if (kv === null ? !put.ignoreLease && this.#keepsLease(put) : !mayHaveStored(put, kv))
      return false;
    if (kv !== null) {
      this.confirmedKeys += 1;
      const fits = !hasMoreRevisionsThanEntries(this.#base, { index, revision: kv.modRevision });
      this.hasAnchor ||= fits && this.#puts.isUnique(put);
    }
    this.#explained.add(name);
    this.#missing.delete(name);
    return true;
  }

  /** True if the put has no lease, or one that existed from its entry up to the base. */
  #keepsLease({ lease }: PutRequest): boolean {
    const { trust, index } = this.#base;
    // A lease that is only assumed to exist is no reason to distrust an intact commit.
    if (trust === "intact" && this.#leases.isAssumed(lease, index)) return false;
    return lease === 0n || (this.#state.lessor.has(lease) && !this.#grantedLater.has(lease));
  }

  /** Whether a branch runs if `key` is as the base has it; null if that depends on other keys. */
  #runs(innermost: Guard | null, key: Uint8Array): boolean | null {
    let runs: boolean | null = true;
    for (let guard = innermost; guard !== null; guard = guard.outer) {
      const own = guard.compares.filter(
        (each) => each.rangeEnd.length === 0 && isSame(each.key, key),
      );
      const holds = this.#comparer.holdAll(own);
      if (holds && own.length < guard.compares.length) runs = null;
      else if (holds !== guard.mustHold) return false;
    }
    return runs;
  }

  /** True if nothing is known that could have refused the request as a whole. */
  #wasAccepted({ index, header }: LoggedRequest, { puts, readsHistory }: Writes): boolean {
    if (index <= this.#unknownUpTo || readsHistory) return false;
    if (puts.some(({ put }) => put.ignoreValue || put.ignoreLease || !this.#keepsLease(put)))
      return false;
    if (header.username === "") return !this.#state.authStore.isEnabled;
    // Even root is refused if it was identified before the last change of users.
    const seen = this.#base.run.authRevisions.findLast((each) => each.index <= index);
    if (header.username !== ROOT || header.authRevision !== seen?.revision) return false;
    return !this.#authChanges.some((change) => change >= seen.index && change < index);
  }
}
