// Finds what can stand in for a live value that does not decode.

import { byteText } from "../../../base/text.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import type { Survey } from "../../../storage/salvage/survey.ts";
import { hasSameShape, isClean } from "../copy-base.ts";
import type { Evidence } from "../evidence.ts";
import type { Anchor } from "../put-index.ts";
import { isSame, requestOf, writesOf } from "../requests.ts";
import { copyOf, type LiveObjects } from "./objects.ts";

/** What the files have instead of one value that does not decode. */
export interface Replacement {
  readonly damaged: KeyValue;
  /** True if the log or a checksum shows that a client has written these very bytes. */
  isConfirmed: boolean;
  /** An intact copy of the same change. */
  intact: KeyValue | null;
  /** The last earlier version with the same create revision. */
  older: KeyValue | null;
}

/** By `byteText` of the key. `others`: the pages of `--base`, if there is one. */
export function findReplacements(
  evidence: Evidence,
  objects: LiveObjects,
  others: readonly Survey[],
): Map<string, Replacement> {
  const found = new Map<string, Replacement>();
  for (const [name, damaged] of objects.damaged) {
    const isConfirmed = evidence.puts.firstEntryOf(damaged) > 0;
    const logged = isConfirmed ? null : loggedChange(evidence, damaged);
    const intact = logged !== null && objects.looksIntact(logged) ? logged : null;
    found.set(name, { damaged, isConfirmed, intact, older: null });
  }
  if (found.size === 0) return found;
  for (const survey of [evidence.survey, ...others]) {
    for (const leaf of survey.leaves) {
      for (const { kv } of survey.changesIn(leaf)) {
        const each = found.get(byteText(kv.key));
        if (each === undefined || each.damaged.createRevision !== kv.createRevision) continue;
        const { damaged, older } = each;
        each.isConfirmed ||= isSame(kv.value, damaged.value) && survey.pages.isConfirmed(leaf);
        if (!isClean({ leaf }) || !objects.looksIntact(kv)) continue;
        if (kv.modRevision === damaged.modRevision && hasSameShape({ kv }, { kv: damaged }))
          each.intact ??= copyOf(kv);
        if (kv.modRevision < damaged.modRevision && kv.modRevision > (older?.modRevision ?? 0))
          each.older = copyOf(kv);
      }
    }
  }
  return found;
}

/**
 * The change as its own entry has it; null unless that entry is certain. It lies between the
 * anchors around the change's revision, so it is certain if no other put of the key lies there.
 */
function loggedChange({ log, puts, newestIndex }: Evidence, kv: KeyValue): KeyValue | null {
  let before: Anchor = { index: 0, revision: 0 };
  let after: Anchor = { index: newestIndex + 1, revision: Infinity };
  for (const anchor of puts.anchors()) {
    if (anchor.revision < kv.modRevision && anchor.revision > before.revision) before = anchor;
    if (anchor.revision > kv.modRevision && anchor.revision < after.revision) after = anchor;
  }
  const run = log.runs.find((each) => each.reaches(before.index) && each.reaches(after.index - 1));
  if (run?.isAuthentic !== true || (log.beginsWithRestore && before.index === 0)) return null;
  const found: KeyValue[] = [];
  for (let index = before.index + 1; index < after.index && found.length < 2; index++) {
    const logged = requestOf(run.entry(index));
    for (const { put } of logged === null ? [] : writesOf(logged.request).puts) {
      if (isSame(put.key, kv.key))
        found.push(copyOf({ ...kv, value: put.value, lease: put.lease }));
    }
  }
  return found.length === 1 && hasSameShape({ kv: found[0]! }, { kv }) ? found[0]! : null;
}
