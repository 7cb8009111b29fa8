/** The rules that each report must keep. */
import assert from "node:assert/strict";
import { recoveryText } from "../../../src/cli/utl/print/recovery.ts";
import type { Effect, RecoveryReport } from "../../../src/offline/recover/report.ts";
import { restoredRevision } from "../../../src/storage/restore/restored-revisions.ts";
import type { History } from "./history.ts";
import type { Store } from "./judge.ts";
import { valuesAt, type Window } from "./kubernetes/objects.ts";

/** A terminal has 24 lines, and the error of the command takes one. */
const LINES_MAX = 23;
const SUITE_START_MS = Date.now();
/** The machine's clock may be corrected by this much during a run. */
const CLOCK_STEP_MS = 600_000;

/** What an effect says about the value in the result and the true one. */
const CLAIMS: Partial<Record<Effect, (found?: string, truth?: string) => boolean>> = {
  missing: (found, truth) => found === undefined && truth !== undefined,
  revived: (found, truth) => found !== undefined && truth === undefined,
  outdated: (found, truth) => found !== undefined && truth !== undefined && found !== truth,
  fromWal: (found, truth) => found === truth,
  dropped: (found, truth) => found === undefined && truth === undefined,
};

/**
 * @throws AssertionError if the text does not fit one screen, also with the advice for several
 * members, or has another verdict; or if the bump depends on the files, and not only on the time.
 */
export function checkText(report: RecoveryReport): void {
  const target = report.revision + report.advisedBump;
  const byTime = target >= restoredRevision(0, SUITE_START_MS - CLOCK_STEP_MS);
  assert.ok(byTime && target <= restoredRevision(0, Date.now() + CLOCK_STEP_MS), `${target}`);
  const otherMembers = [{ name: "peer", peerUrls: [] }];
  const text = recoveryText({ ...report, otherMembers }, ["restore", "move"], false);
  assert.ok(text.split("\n").length - 1 <= LINES_MAX, text);
  assert.match(text, new RegExp(`^Verdict: +${report.verdict}:`));
}

/**
 * Checks all that the report calls certain. The last writes can vanish without a trace, so a claim
 * must hold at some revision of the lost seconds, from the last one that the report itself names.
 * Returns the number of these claims. @throws AssertionError
 */
export function checkCertainties(
  { affected }: RecoveryReport,
  store: Store,
  { changes }: Pick<History, "changes">,
  { from, to }: Window,
): number {
  const first = Math.max(from, ...affected.map(({ revision }) => (revision > to ? 0 : revision)));
  const values = valuesAt(store.changes);
  const changesOf = Map.groupBy(changes, ({ key }) => key);
  const claims = affected.filter(({ isCertain, effect }) => isCertain && effect in CLAIMS);
  const wrong = claims.filter(({ key, effect }) => {
    const own = changesOf.get(key);
    // A server has written this key after the damage.
    if (own === undefined) return false;
    const later = own.map(({ revision }) => revision).filter((each) => each > first && each <= to);
    const holdsAt = (revision: number): boolean =>
      CLAIMS[effect]!(values.get(key), valuesAt(own, revision).get(key));
    return ![first, ...later].some(holdsAt);
  });
  assert.deepEqual(wrong, [], `what is certain is true between the revisions ${first} and ${to}`);
  return claims.length;
}
