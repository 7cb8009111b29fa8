// Enumerates every start: all kinds of files, sets of marks, flags and testimonies.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { FinalStop } from "../../replica/peers/final-stop.ts";
import type { Mark } from "../../storage/marks.ts";
import { type Files, judgeStart, START_MARKS, type StartFacts } from "./start-verdict.ts";
import type { StartVerdict } from "./start-verdict.ts";
import type { Testimony } from "./witnesses.ts";

type Flags = StartFacts["flags"];
type Marks = StartFacts["marks"];

/** What a start learns about each kind of directory, without and with `--force-new-cluster`. */
const DIRECTORIES: readonly { plain: readonly Files[]; forced: readonly Files[] }[] = [
  { plain: ["blank", "founded"], forced: ["blank", "founded"] },
  { plain: ["blank", "joined"], forced: ["blank", "joined"] },
  { plain: ["restored"], forced: ["sole-voter", "restored"] },
  { plain: ["restored"], forced: ["one-of-several", "restored"] },
  { plain: ["used"], forced: ["sole-voter", "used"] },
  { plain: ["used"], forced: ["one-of-several", "used"] },
];
const SILENCES = ["silence", "long-silence"] as const;
const KINDS = [...SILENCES, "objection", "other-cluster", "consent"] as const;
const FINAL_STOPS: readonly FinalStop[] = ["removed", "rival", "other-history", "outdated"];

interface Start {
  readonly path: readonly Files[];
  readonly flags: Flags;
  readonly marks: Marks;
}

/** A whole start, in which the peers always say `kind`. Its `marks` are those that it leaves. */
function play({ path, flags, marks: before }: Start, kind: Testimony["kind"]) {
  const marks = new Map(before);
  const heard = { kind, memberId: 1n, witnesses: [["http://b:2380"]] };
  let verdict: StartVerdict | undefined;
  let hasAsked = false;
  for (const files of ["unread", ...path] as const) {
    const facts = { files, term: 7, marks, flags, testimony: null };
    verdict = judgeStart(facts);
    if (verdict.name === "ask-peers") {
      assert.deepEqual(verdict.changes, []);
      hasAsked = true;
      verdict = judgeStart({ ...facts, testimony: heard });
    }
    for (const [mark, text] of verdict.changes) {
      if (text === null) marks.delete(mark);
      else marks.set(mark, text);
    }
    if (verdict.name !== "continue") break;
  }
  return { verdict: verdict!, runs: verdict!.name === "continue", marks, hasAsked };
}

function* allStarts(): Generator<Start> {
  for (let bits = 0; bits < 2 ** START_MARKS.length; bits += 1) {
    const present = START_MARKS.filter((_, at) => (bits >> at) % 2 === 1);
    const marks = new Map<Mark, string>(present.map((mark) => [mark, "b"]));
    for (const { plain, forced } of DIRECTORIES) {
      for (const forceNewCluster of [false, true]) {
        for (const rejoin of [false, true]) {
          // A rejoin never founds a cluster.
          if (rejoin && plain.includes("founded")) continue;
          const flags = { dataDir: "data", forceNewCluster, rejoin };
          yield { path: forceNewCluster ? forced : plain, flags, marks };
        }
      }
    }
  }
}

function describe({ path, flags, marks }: Start): string {
  return JSON.stringify({ path, flags, marks: [...marks.keys()] });
}

test("silence and a restart with the same flags never let a member run that did not", () => {
  let refused = 0;
  for (const start of allStarts()) {
    for (const kind of KINDS) {
      const first = play(start, kind);
      if (first.runs) continue;
      refused += 1;
      for (const silence of SILENCES) {
        const second = play({ ...start, marks: first.marks }, silence);
        if (second.runs) assert.fail(`${describe(start)} runs after ${kind} and ${silence}`);
        // So no later restart can differ from this one.
        assert.deepEqual(second.marks, first.marks);
      }
    }
  }
  assert.ok(refused > 0);
});

test("a member that is stopped while it runs does not run again with the same flags", () => {
  for (const start of allStarts()) {
    const { runs, marks } = play(start, "consent");
    if (!runs) continue;
    // `noteFinalStop` records the flag. The member has a log now, whatever it began with.
    if (start.flags.forceNewCluster) marks.set("forced", "");
    for (const stop of FINAL_STOPS) {
      for (const { plain, forced } of DIRECTORIES) {
        const path = start.flags.forceNewCluster ? forced : plain;
        const next = { ...start, path, marks: new Map([...marks, [stop, "b"]]) };
        for (const kind of KINDS) assert.equal(play(next, kind).verdict.name, stop);
      }
    }
  }
});

test("no member runs against an objection, and only peers that are asked can object", () => {
  for (const start of allStarts()) {
    const { runs, hasAsked } = play(start, "objection");
    assert.equal(runs && hasAsked, false, describe(start));
    const isUsed = start.path.join() === "used";
    const isRejoin = start.flags.rejoin && start.path.includes("blank");
    if (runs) assert.ok(isUsed || isRejoin, describe(start));
  }
});

test("deleting the files that the refusals name lets every member run", () => {
  for (const start of allStarts()) {
    const marks = new Map(start.marks);
    for (;;) {
      const { verdict, runs } = play({ ...start, marks }, "long-silence");
      if (runs) break;
      const named = /delete the file data\/member\/([a-z-]+)$/u.exec(verdict.refusal!.remedy);
      assert.ok(marks.delete(named?.[1] as Mark), `${describe(start)}: ${verdict.refusal}`);
    }
  }
});

test("a member without marks runs unless a peer objects, and leaves no refusal behind", () => {
  for (const start of allStarts()) {
    if (start.marks.size > 0) continue;
    for (const kind of [...SILENCES, "consent"] as const) {
      const { runs, marks } = play(start, kind);
      assert.ok(runs, describe(start));
      assert.ok([...marks.keys()].every((mark) => mark === "forced" || mark === "new-cluster"));
    }
  }
});

for (const [mark, path, changed, kind] of [
  ["data-missing", ["blank", "founded"], {}, "consent"],
  ["data-missing", ["blank", "joined"], {}, "consent"],
  ["data-missing", ["blank", "joined"], { rejoin: true }, "silence"],
  ["data-missing", ["used"], {}, "silence"],
  ["data-missing", ["restored"], {}, "silence"],
  ["restore-refused", ["restored"], {}, "consent"],
  ["restore-refused", ["one-of-several", "used"], { forceNewCluster: true }, "silence"],
  ["force-refused", ["used"], {}, "silence"],
  ["other-history", ["sole-voter", "used"], { forceNewCluster: true }, "silence"],
  ["outdated", ["one-of-several", "used"], { forceNewCluster: true }, "silence"],
] as const) {
  test(`${mark} is lifted by ${kind} at ${path.join()} with ${JSON.stringify(changed)}`, () => {
    const flags = { dataDir: "data", forceNewCluster: false, rejoin: false, ...changed };
    const { runs, marks } = play({ path, flags, marks: new Map([[mark, "b"]]) }, kind);
    assert.ok(runs);
    assert.equal(marks.has(mark), false);
  });
}

test("a restart within the process does not count as a start without the flag", () => {
  const flags = { dataDir: "data", forceNewCluster: false, rejoin: false };
  const start = { path: ["used"], flags, marks: new Map([["forced", ""]] as const) } as const;
  assert.equal(play(start, "silence").marks.has("forced"), false);
  const restart = { ...start, flags: { ...flags, isRestart: true } };
  assert.equal(play(restart, "silence").marks.has("forced"), true);
});
