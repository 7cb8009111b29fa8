import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import type { LogStart } from "./recent-log.ts";
import { TermHistory } from "./term-history.ts";

const BOOTSTRAP: Entry = { type: EntryType.confChange, term: 1, index: 1, data: NO_DATA };

/** Appends one term for each count of proposals. `side` makes the proposals unique. */
function extended(log: readonly Entry[], proposals: readonly number[], side: number): Entry[] {
  const entries = [...log];
  for (const count of proposals) {
    const term = entries.at(-1)!.term + 1;
    for (let at = 0; at <= count; at += 1) {
      const data = at === 0 ? NO_DATA : Uint8Array.of(side, term, at);
      entries.push({ type: EntryType.normal, term, index: entries.length + 1, data });
    }
  }
  return entries;
}

/** The history of a member that finds the entries of `log` after index `from` in its WAL. */
function historyOf(log: readonly Entry[], from = 0, stored = ""): TermHistory {
  const { index, term } = log[from - 1] ?? { index: 0, term: 0 };
  const hardState = { term, vote: 0n, commit: log.length };
  const start: Partial<LogStart> = {
    applied: { index, term },
    entries: log.slice(from),
    hardState,
  };
  const history = TermHistory.resume(stored, start as LogStart, from === 0 ? 1 : undefined);
  return TermHistory.parse(String(history));
}

test("two views of one log never look forked, whatever their gaps", async () => {
  const view = fc.tuple(fc.nat(), fc.nat(), fc.nat());
  const terms = fc.array(fc.nat(3), { maxLength: 50, size: "max" });
  const property = fc.property(terms, fc.tuple(view, view), (proposals, views) => {
    const log = extended([BOOTSTRAP], proposals, 0);
    const [a, b] = views.map(([saved, end, from]) => {
      const own = log.slice(0, 1 + (end % log.length));
      return historyOf(own, from % own.length, String(historyOf(log.slice(0, saved % log.length))));
    });
    assert.ok(!a!.hasForkedFrom(b!) && !log.some((entry) => a!.rulesOut(entry)));
    assert.ok(historyOf(log).sharesPastWith(historyOf(log)));
  });
  await fc.assert(property);
});

test("a log that goes back to other proposals has forked, and a gap proves nothing", async () => {
  const terms = fc.array(fc.integer({ min: 1, max: 4 }), { minLength: 1, maxLength: 10 });
  const property = fc.property(terms, terms, fc.nat(), (before, after, back) => {
    const log = extended([BOOTSTRAP], before, 0);
    const fork = historyOf(extended(log.slice(0, 1 + (back % (log.length - 1))), after, 1));
    assert.ok(historyOf(log).hasForkedFrom(fork) && fork.hasForkedFrom(historyOf(log)));
    for (let from = 0; from <= log.length; from += 1) {
      assert.ok(!historyOf(log, from).sharesPastWith(fork));
    }
  });
  await fc.assert(property);
});
