import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { Op } from "../protocol/codes.ts";
import { entriesOf } from "../state/acl.ts";
import { statOf, ZkTree } from "../state/tree.ts";
import { type Files, jute, logOf, recordedFiles, recoverFrom } from "../testing/data-files.ts";
import { snapshotOf, storedNode } from "../testing/data-files.ts";
import { convert } from "./convert.ts";
import { ZkImportError } from "./files.ts";

const { "expected.jsonl": EXPECTED, ...RECORDED } = recordedFiles();
const SNAPSHOTS = Object.keys(RECORDED).filter((name) => name.startsWith("snapshot"));

/** The recorded logs, with only one of the snapshots. */
function withSnapshot(snapshot: string): Files {
  const isKept = ([name]: [string, Buffer]) => name === snapshot || name.startsWith("log");
  return Object.fromEntries(Object.entries(RECORDED).filter(isKept));
}

for (const snapshot of SNAPSHOTS) {
  test(`${snapshot} and the logs give the tree that ZooKeeper served`, () => {
    const recovered = recoverFrom(withSnapshot(snapshot));
    const tree = new ZkTree();
    const lines = convert(recovered, () => {})
      .records.map((record) => tree.add(record))
      .filter(({ record }) => !record.path.startsWith("/zookeeper"))
      .map((node) => {
        const { path, data, acl } = node.record;
        return JSON.stringify([path, { data, stat: statOf(node), acl: entriesOf(acl) }]);
      });
    assert.deepEqual(lines.sort(), EXPECTED.toString().trim().split("\n"));
    assert.deepEqual(recovered.warnings, []);
  });
}

test("damage is refused or changes nothing; only a lost end of the last log is a warning", () => {
  const intact = recoverFrom(RECORDED);
  const outcomes = new Set<string>();
  for (let seed = 0; seed < 200; seed++) {
    const random = new Prng(seed);
    const files = random.chance(0.5) ? { ...RECORDED } : withSnapshot(random.pick(SNAPSHOTS));
    const name = random.pick(Object.keys(files));
    const file = (files[name] = Buffer.from(files[name]));
    const used = file.findLastIndex((byte) => byte !== 0);
    const at = random.below(used);
    const span = file.subarray(at, Math.min(used, at + random.between(1, 200)));
    if (seed % 4 === 0) files[name] = file.subarray(0, at);
    else if (seed % 4 === 1) file[at] ^= 1 << random.below(8);
    else if (seed % 4 === 2) random.fill(span);
    else span.fill(0);
    try {
      const { nodes, zxid, warnings } = recoverFrom(files);
      if (seed % 4 === 0 && zxid < intact.zxid) {
        assert.match(warnings.join(), /was copied/);
      } else {
        assert.equal(zxid, intact.zxid);
        assert.deepEqual(nodes, intact.nodes);
      }
      outcomes.add("accepted");
    } catch (error) {
      assert.ok(error instanceof ZkImportError, `seed ${seed}: ${String(error)}`);
      outcomes.add("refused");
    }
  }
  assert.equal(outcomes.size, 2);
});

/** `s5` is a snapshot, and `6,7` a log of two writes. `!` damages a file, and `-` empties a log. */
function filesOf(words: string): Files {
  const entries = words.split(" ").map((word) => {
    const zxids = word.match(/[\da-f]+/g)!;
    const txns = zxids.map((z) => jute(0n, 0, BigInt(`0x${z}`), 7n, Op.setData, "/", z, 1));
    const [kind, file] = word.startsWith("s")
      ? ["snapshot", snapshotOf(storedNode(""))]
      : ["log", word.endsWith("-") ? logOf() : logOf(...txns)];
    return [`${kind}.${zxids[0]}`, word.endsWith("!") ? file.fill(9, 20, 22) : file];
  });
  return Object.fromEntries(entries);
}

for (const [rule, words, outcome] of [
  ["files are ordered by number", "s2 s10 f,10 11", /^11=11$/],
  ["files before the snapshot are not read", "s0! 1,2! s3 3,4", /^4=4$/],
  ["a gap before the snapshot does not matter", "s5 1,2,6", /^6=6$/],
  ["a new leader starts at 1", "s1 2,300000001", /^300000001=300000001$/],
  ["a new leader's snapshot needs no write", "1 s200000000", /^200000000= no log has a write/],
  ["the last log may be empty", "s2 1,2 3-", /^2= no log has a write after snapshot.2/],
  ["logs replace a damaged snapshot", "s1 s3! 2,3 4", /^4=4 cannot read snapshot.3.*older/],
  ["logs that end earlier do not", "s1 s3! 2", /^cannot read snapshot.3.*cannot replace/],
  ["logs that skip it do not", "s1 s3! 2 100000001", /^cannot read snapshot.3/],
  ["the only snapshot must be intact", "s1! 1,2", /^cannot read snapshot.1: its checksum/],
  ["a snapshot is needed", "1,2", /^there is no snapshot/],
  ["a log is needed", "s0", /^there is no transaction log.*--log-dir/],
  ["the logs must reach the snapshot", "s3 1,2", /^the logs end at zxid 0x2, but snapshot.3 has/],
  ["the first log must not be missing", "s1 3", /^a log is missing.*0x1, log.3 continues with 0x3/],
  ["a later log must not be missing", "s1 2 4", /^a log is missing/],
  ["an empty log shows a missing one", "s1 2 4-", /^a log is missing/],
  ["a leader's first write must not be missing", "s1 2,100000002", /^a log is missing/],
  ["a zxid must not repeat", "s0 1,1", /^a log is missing/],
  ["a zxid must not fall", "s1 2,1", /^a log is missing/],
  ["a damaged log is named", "s1 2!", /^cannot read log.2: the record at byte 16/],
] as const) {
  test(rule, () => {
    let text: string;
    try {
      const { zxid, nodes, warnings } = recoverFrom(filesOf(words));
      text = [`${zxid.toString(16)}=${nodes.get("/")!.data}`, ...warnings].join(" ");
    } catch (error) {
      text = (error as Error).message;
    }
    assert.match(text, outcome);
  });
}

test("the logs must reach the newest write that a fuzzy snapshot has seen", () => {
  for (const file of [
    snapshotOf(storedNode("", { mzxid: 3n })),
    snapshotOf(storedNode("", { pzxid: 3n }), 0n),
    snapshotOf(storedNode(""), 3n),
  ]) {
    assert.throws(() => recoverFrom({ ...filesOf("2"), "snapshot.1": file }), /has 0x3/);
    assert.equal(recoverFrom({ ...filesOf("2,3"), "snapshot.1": file }).timeMs, 7);
  }
});
