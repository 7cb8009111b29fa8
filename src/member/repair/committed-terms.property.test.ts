import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { inOneGo } from "../../base/sliced.ts";
import { sized } from "../../base/testing/tier.ts";
import { TermHistory } from "../../consensus/group/term-history.ts";
import { type Entry, NO_CONF_STATE } from "../../raft/types.ts";
import { entryOf, LogRig } from "../../sim/world/log-rig.ts";
import { listSegments } from "../../storage/wal/segments.ts";
import { CommittedTerms } from "./committed-terms.ts";

const SEEDS = sized({ quick: 150, full: 1500 });
const WAL = { segmentBytes: 2048 };

/**
 * The WAL of a follower, whose leaders often lose their last proposals. The next leader overwrites
 * them, or sends a snapshot. `committed` is the cluster's log.
 */
function randomLog(prng: Prng) {
  const rig = new LogRig({ wal: WAL });
  const committed: Entry[] = [];
  const entriesOf = (term: number, count: number): Entry[] =>
    Array.from({ length: count }, (_, at) => entryOf(committed.length + 1 + at, term, 30));
  for (let term = 2; term < 8; term += 1) {
    const state = () => ({ term, vote: 3n, commit: committed.length });
    if (prng.chance(0.25)) {
      committed.push(...entriesOf(term, prng.between(1, 6)));
      rig.wal.saveSnapshot({ index: committed.length, term, confState: NO_CONF_STATE });
      rig.saveNow(state(), []);
    }
    for (let batch = prng.below(4); batch > 0; batch -= 1) {
      const entries = entriesOf(term, prng.between(1, 3));
      rig.saveNow(state(), entries);
      committed.push(...entries);
    }
    rig.saveNow(state(), entriesOf(term, prng.below(5)));
  }
  rig.close();
  return { rig, committed };
}

function provenBy({ disk, dir }: LogRig): TermHistory {
  const terms = new CommittedTerms();
  inOneGo(terms.reading(disk, dir));
  return TermHistory.join(terms.spans(), "");
}

/** Changes a segment in a random way. */
function damage(rig: LogRig, prng: Prng): void {
  const names = listSegments(rig.disk, rig.dir);
  if (names.length === 0) return;
  const { name } = names[prng.below(names.length)]!;
  const bytes = rig.readFile(name);
  const at = prng.below(bytes.findLastIndex((byte) => byte !== 0) + 2);
  const kind = prng.below(8);
  if (kind === 0) return rig.disk.unlinkSync(`${rig.dir}/${name}`);
  if (kind === 1) return rig.writeFile(name, bytes.subarray(0, at));
  if (kind < 4) bytes.fill(0, at, at + prng.between(1, 600));
  // The type of a record follows its length word and a tag, and no checksum covers it.
  else bytes[kind < 6 ? at - (at % 8) + 1 : at]! ^= 1 << prng.below(3);
  rig.writeFile(name, bytes);
}

test("whatever the damage, a WAL proves only entries that were committed", () => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const prng = new Prng(seed);
    const { rig, committed } = randomLog(prng);
    const truth = new TermHistory();
    for (const entry of committed) truth.add(entry);
    assert.equal(provenBy(rig).lastElectedIndex, committed.length, `seed ${seed}, intact`);
    for (let count = 0; count < 6; count += 1) {
      damage(rig, prng);
      const proven = provenBy(rig);
      const message = `seed ${seed}: ${proven} against ${truth}`;
      assert.ok(!proven.hasForkedFrom(truth), message);
      assert.ok(proven.lastElectedIndex <= committed.length, message);
    }
  }
});

/** Twelve entries of term 2 in one segment, each with the hard state that commits it. */
function steadyLog(dataOf = (index: number) => entryOf(index, 2, 30).data) {
  const rig = new LogRig({ wal: { segmentBytes: 8192 } });
  rig.saveNow(null, [entryOf(1, 1, 30)]);
  for (let index = 2; index <= 13; index += 1) {
    const entry = { ...entryOf(index, 2, 0), data: dataOf(index) };
    rig.saveNow({ term: 2, vote: 3n, commit: index }, [entry]);
  }
  rig.close();
  const { name } = listSegments(rig.disk, rig.dir)[0]!;
  return { rig, name, bytes: rig.readFile(name) };
}

test("a flipped bit hides at most the last commit, wherever it is", () => {
  const { rig, name, bytes } = steadyLog();
  const end = bytes.findLastIndex((byte) => byte !== 0);
  for (let at = 0; at <= end; at += 1) {
    rig.writeFile(name, bytes.with(at, bytes[at]! ^ (1 << (at % 7))));
    assert.ok(provenBy(rig).lastElectedIndex >= 12, `byte ${at}`);
  }
});

test("records inside a value prove nothing, also if its record has lost its length", () => {
  const other = new LogRig({ wal: WAL });
  other.saveNow({ term: 9, vote: 3n, commit: 99 }, [entryOf(98, 9, 5), entryOf(99, 9, 5)]);
  other.close();
  const planted = other.readFile(listSegments(other.disk, other.dir)[0]!.name).subarray(0, 256);
  for (let shift = 0; shift < 8; shift += 1) {
    const value = Uint8Array.of(...new Uint8Array(shift).fill(1), ...planted, 1);
    const { rig, name, bytes } = steadyLog((index) => (index === 5 ? value : Uint8Array.of(1)));
    const start = Buffer.from(bytes).indexOf(value);
    rig.writeFile(name, bytes.fill(0xff, start - 32, start));
    assert.equal(provenBy(rig).lastElectedIndex, 13, `shift ${shift}`);
  }
});

test("the last entry of the database proves the logged entries of its term", () => {
  const rig = new LogRig({ wal: WAL });
  const entries = [entryOf(1, 2, 5), entryOf(2, 3, 5), entryOf(3, 3, 5), entryOf(4, 3, 5)];
  rig.saveNow({ term: 3, vote: 3n, commit: 0 }, entries);
  rig.close();
  const terms = new CommittedTerms();
  inOneGo(terms.reading(rig.disk, rig.dir));
  assert.deepEqual(terms.spans(), []);
  terms.addApplied({ term: 3, index: 3 });
  assert.match(String(TermHistory.join(terms.spans(), "")), /^2-1-1-0,3-2-3-[1-9]\d*$/u);
});
