// What is concluded from the pages of a damaged file: its trees, its commits and its changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../base/crc32c.ts";
import { Layout, PAGE_BYTES, zeroed } from "../../offline/recover/testing/pages.ts";
import { fill, Recording } from "../../offline/recover/testing/recording.ts";
import { put } from "../../offline/recover/testing/requests.ts";
import { SECTOR_BYTES } from "../bolt/checksums/page-checksum.ts";
import { checksumsPathOf } from "../member-dirs.ts";
import { newRig, writeFile } from "../restore/testing/rig.ts";
import { findLists } from "./bucket-lists.ts";
import { commitOf } from "./commits.ts";
import { copiesOf } from "./merge.ts";
import { Stitcher, type Tree } from "./stitch.ts";
import { Survey } from "./survey.ts";

const member = fill(new Recording({ hasChecksums: true }), 30);
const sound = new Layout(member.commit());
const END_PAGE = sound.bytes.length / PAGE_BYTES;
const FIRST_LEAF = sound.leaves[0]!;
const SECOND_LEAF = sound.leaves[1]!;

function surveyOf(bytes: Uint8Array, checksums?: Uint8Array): Survey {
  const { disk } = newRig();
  const path = "/member/snap/db";
  disk.mkdirSync("/member/snap");
  writeFile(disk, path, bytes);
  if (checksums !== undefined) writeFile(disk, checksumsPathOf(path), checksums);
  return new Survey({ disk, path, file: disk.openSync(path, {}) }, { onProgress: () => {} });
}

function lastCommit(survey: Survey): "damaged" | "whole" | "verified" {
  const commit = commitOf(survey, new Stitcher(survey), survey.pages.metas[0]!);
  if (commit === null) return "damaged";
  return commit.isVerified ? "verified" : "whole";
}

/** The tree up to `revision`, in a file whose second leaf survives only in a free page. */
function treeWithMovedLeaf(revision: number): Tree | null {
  const spare = sound.page(SECOND_LEAF.id, END_PAGE);
  const survey = surveyOf(Buffer.concat([zeroed(sound.bytes, SECOND_LEAF.id), spare]));
  return new Stitcher(survey).upTo(revision)(survey.keyPage(sound.rootOf())!);
}

test("a commit is whole only if each link leads to the leaf that it names", () => {
  assert.equal(lastCommit(surveyOf(sound.bytes)), "whole");
  assert.equal(lastCommit(surveyOf(zeroed(sound.bytes, SECOND_LEAF.id))), "damaged");
  assert.equal(
    lastCommit(surveyOf(sound.replaced(SECOND_LEAF.id, sound, FIRST_LEAF.id))),
    "damaged",
  );
});

test("only checksums verify a commit, and they refute one with a changed value", () => {
  const changed = Buffer.from(sound.bytes);
  changed[changed.indexOf("secret", FIRST_LEAF.id * PAGE_BYTES)]! ^= 1;
  assert.equal(lastCommit(surveyOf(sound.bytes, member.checksums())), "verified");
  assert.equal(lastCommit(surveyOf(changed)), "whole");
  assert.equal(lastCommit(surveyOf(changed, member.checksums())), "damaged");
});

test("a free leaf replaces a lost one only if it reaches past the revision", () => {
  const { first, last } = SECOND_LEAF;
  assert.equal(treeWithMovedLeaf(first.main - 1)?.isStitched, false);
  assert.equal(treeWithMovedLeaf(first.main)?.isStitched, true);
  assert.equal(treeWithMovedLeaf(last.main), null, "its last transaction may be incomplete");
  assert.equal(treeWithMovedLeaf(last.main + 1), null, "a leaf to the left is never replaced");
});

test("overlapping leaves give each change once, with all its copies", () => {
  const survey = surveyOf(Buffer.concat([sound.bytes, sound.page(FIRST_LEAF.id, END_PAGE)]));
  const changes = [...copiesOf(survey, survey.leaves)];
  assert.deepEqual(
    changes.map(([copy]) => copy!.change.main),
    Array.from({ length: member.index }, (_, at) => at + 2),
  );
  assert.ok(changes[0]!.length > 1);
});

test("the lists of buckets are found without a meta page, oldest first", () => {
  const indexes = findLists(surveyOf(zeroed(sound.bytes, 0, 1))).map(({ index }) => index);
  assert.ok(indexes[0]! < member.index);
  assert.equal(indexes.at(-1), member.index);
});

test("a page inside a client's value is not among the leaves", () => {
  const value = Buffer.alloc(3 * PAGE_BYTES, "v");
  const other = new Recording();
  other.send(put("long", value));
  const bytes = other.commit();
  const planted = Math.ceil(bytes.indexOf(value) / PAGE_BYTES);
  bytes.set(sound.page(SECOND_LEAF.id, planted), planted * PAGE_BYTES);
  const survey = surveyOf(bytes);
  assert.ok(survey.keyPage(planted), "the planted page is well-formed");
  assert.ok(survey.leaves.every(({ id }) => id !== planted));
});

/** Whether a leaf looks damaged if its last value has only `zeros` in its last sector. */
function looksDamagedWith(head: string, zeros: number, checksumError = 0): boolean {
  const leafWith = (body: string) => {
    const value = Buffer.from(`${head}....${body}`);
    const checked = Buffer.from(head + body);
    value.writeUInt32LE((crc32c(checked, 0, checked.length) ^ checksumError) >>> 0, head.length);
    const store = new Recording();
    store.send(put("first", "x".repeat(2000)), put("key", value));
    const bytes = Buffer.from(store.commit());
    const leaf = surveyOf(bytes).leaves.find(({ last }) => last.main === 3)!;
    return { leaf, end: bytes.indexOf(value, leaf.id * PAGE_BYTES) + value.length };
  };
  const start = "v".repeat(200);
  const filler = "v".repeat(SECTOR_BYTES - (leafWith(start).end % SECTOR_BYTES));
  return leafWith(start + filler + "\0".repeat(zeros)).leaf.looksDamaged;
}

test("the zeros that end an intact compressed value of Kubernetes are no lost sector", () => {
  assert.equal(looksDamagedWith("\0k8s\x01", 3), false);
  assert.equal(looksDamagedWith("\0k8s\x01", 3, 1), true);
  assert.equal(looksDamagedWith("\0k8s\x01", 4), true);
  assert.equal(looksDamagedWith("other", 1), true);
});
