// Compares a result with what the files tell about later writes, and names the keys that differ.

import { byteBuffer, byteText } from "../../../base/text.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import { copiesOf } from "../../../storage/salvage/merge.ts";
import { isClean } from "../copy-base.ts";
import type { Trial } from "../findings.ts";
import { keyAt } from "../look-back.ts";
import { type Effect, LISTED_MAX } from "../report.ts";
import { isSame } from "../requests.ts";
import type { AffectedKeys } from "./affected.ts";
import type { LastWrites } from "./last-writes.ts";
import { LatestTime, type LiveObjects } from "./objects.ts";

/** How a key of the result differs from a later write; null if it does not. */
function effectOf(live: KeyValue | null, value: Uint8Array | null): Effect | null {
  if (value === null) return live === null ? null : "revived";
  if (live === null) return "missing";
  return isSame(live.value, value) ? null : "outdated";
}

/** The writes that are later than a result, or that it may have lost. */
export class LaterTraces {
  readonly time = new LatestTime();
  /** The number of revisions after the result's of which a page has a change. */
  revisions = 0;
  readonly #trial: Trial;
  readonly #objects: LiveObjects;
  readonly #affected: AffectedKeys;

  constructor(trial: Trial, objects: LiveObjects, affected: AffectedKeys) {
    this.#trial = trial;
    this.#objects = objects;
    this.#affected = affected;
  }

  /** Compares the changes after `revision`, and those that only damaged leaves have. */
  comparePages(revision: number): void {
    const { evidence, state, findings } = this.#trial;
    const { survey } = evidence;
    const isLost = (main: number): boolean =>
      findings.lostRevisions.some(({ from, to }) => from <= main && main <= to);
    const leaves = survey.leaves.filter((leaf) => leaf.last.main > revision || !isClean({ leaf }));
    const last = new Map<string, [Effect | null, isCertain: boolean, revision: number]>();
    let counted = revision;
    for (const copies of copiesOf(survey, leaves)) {
      const copy = copies.find(isClean) ?? copies[0]!;
      const { main, kv, isTombstone } = copy.change;
      if (main > counted) this.revisions += 1;
      counted = Math.max(counted, main);
      if (kv.key.length === 0 || (main <= revision && !isLost(main))) continue;
      const live = keyAt(state.store, kv.key);
      if (main <= revision && live !== null && live.modRevision >= main) continue;
      if (main > revision && !isTombstone) this.#noteTime(kv);
      const name = byteText(kv.key);
      if (last.size >= LISTED_MAX && !last.has(name)) this.#affected.isCut = true;
      else last.set(name, [effectOf(live, isTombstone ? null : kv.value), isClean(copy), main]);
    }
    for (const [name, [effect, isCertain, main]] of last) {
      if (effect !== null) this.#affected.add(name, effect, isCertain, main);
    }
  }

  /** Compares the last request for each key, if that is after the entry `index`. */
  compareLog(lastWrites: LastWrites, index: number): void {
    for (const [name, write] of lastWrites.byKey) {
      if (write.index <= index) continue;
      const key = byteBuffer(name);
      const live = keyAt(this.#trial.state.store, key);
      if (live !== null && !lastWrites.isAfter(write, live)) continue;
      const put = write.isDeletion ? null : lastWrites.putOf(key, write);
      if (put !== null) this.#noteTime(put);
      const mayBeUndone = lastWrites.mayBeUndone(key, write);
      if (live === null && (mayBeUndone || lastWrites.isContradicted(name, write))) continue;
      const effect = effectOf(live, put?.value ?? null);
      // An entry in a later hole may have undone the write.
      const isLast = lastWrites.isUnbroken(write.run) && !mayBeUndone;
      if (effect !== null) this.#affected.add(name, effect, isLast && lastWrites.isCertain(write));
    }
  }

  /** The later of a stored and a logged Lease is not known by their revisions, but by its time. */
  #noteTime(kv: Pick<KeyValue, "key" | "value">): void {
    const object = this.#objects.decode(kv);
    if (object !== null) this.time.note(object, object.latestTimeMs ?? 0);
  }
}
