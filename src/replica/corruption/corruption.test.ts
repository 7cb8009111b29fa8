import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../base/testing/bytes.ts";
import type { KvHash } from "../../service/maintenance/kv-hashes.ts";
import {
  encodeHashAnswer,
  encodePeerHashRequest,
  type HashAnswer,
  readHashAnswer,
  readPeerHashRequest,
} from "../../service/maintenance/hash-messages.ts";
import type { PeerHash } from "./peer-hashes.ts";
import { judgeCompaction, type Round, suspectOf, WHOLE_CLUSTER } from "./verdicts.ts";

test("requests and responses are byte for byte etcd's", () => {
  assert.deepEqual(encodePeerHashRequest(5), utf8('{"revision":5}'));
  assert.deepEqual(encodePeerHashRequest(0), utf8("{}"));
  const hash = { hash: 2804068566, compactRevision: -1, hashRevision: 5, hasKeys: true };
  const text =
    '{"header":{"revision":6},"hash":2804068566,"compact_revision":-1,"hash_revision":5}';
  assert.equal(encodeHashAnswer(6, hash), text);
  assert.deepEqual(readHashAnswer(utf8(text)), {
    revision: 6,
    hash: 2804068566,
    compactRevision: -1,
  });
  assert.equal(readPeerHashRequest(utf8('{"revision":5}')), 5);
  assert.equal(readPeerHashRequest(utf8("{}")), 0);
});

test("malformed requests and responses are rejected", () => {
  for (const text of ["", "5", "[]", "null", '{"revision":"5"}', '{"revision":1.5}', "{"]) {
    assert.equal(readPeerHashRequest(utf8(text)), null, text);
  }
  for (const text of [
    "",
    "{}",
    "[]",
    '{"header":1}',
    '{"header":{}}',
    '{"header":{},"hash":"1"}',
  ]) {
    assert.equal(readHashAnswer(utf8(text)), null, text);
  }
});

const OWN: KvHash = { hash: 7, hashRevision: 10, compactRevision: 4, hasKeys: true };
const EMPTY: KvHash = { ...OWN, hasKeys: false };

/** A leader with one peer; `change` introduces the inconsistency. */
function round(change: Partial<Round>, peer: Partial<HashAnswer> | null): Round {
  const answer = peer === null ? null : { revision: 10, hash: 7, compactRevision: 4, ...peer };
  return { memberId: 1n, first: OWN, second: OWN, peers: [{ id: 2n, answer }], ...change };
}

const ROUNDS: readonly (readonly [string, Round, bigint | null])[] = [
  ["all agree", round({}, {}), null],
  ["one does not answer", round({}, null), null],
  ["another hash", round({}, { hash: 8 }), 2n],
  ["another hash of no keys", round({ first: EMPTY, second: EMPTY }, { hash: 8 }), null],
  ["another hash, otherwise compacted", round({}, { hash: 8, compactRevision: 3 }), null],
  ["a revision that the leader has not", round({}, { revision: 11 }), 2n],
  ["compacted where the leader is not", round({}, { hash: 8, compactRevision: 5 }), 2n],
  [
    "both were compacted meanwhile",
    round(
      { second: { ...OWN, hash: 9, hashRevision: 12, compactRevision: 6 } },
      { compactRevision: 6 },
    ),
    null,
  ],
  [
    "the leader has another hash than before",
    round({ second: { ...OWN, hash: 9, hashRevision: 10, compactRevision: 4 } }, { hash: 8 }),
    1n,
  ],
];

for (const [name, given, wanted] of ROUNDS) {
  test(`periodic check: ${name}`, () => assert.equal(suspectOf(given)?.id ?? null, wanted));
}

/** Answers of members 2, 3 …; null: none. */
function peers(...hashes: readonly (number | null)[]): PeerHash[] {
  return hashes.map((hash, at) => ({
    id: BigInt(at + 2),
    answer: hash === null ? null : { revision: 20, hash, compactRevision: 4 },
  }));
}

test("after a compaction the majority of all members is right, if there is one", () => {
  const judge = (given: PeerHash[]): ReturnType<typeof judgeCompaction> =>
    judgeCompaction(1n, OWN, given);
  assert.equal(judgeCompaction(1n, EMPTY, peers(7, 8)), "incomplete");
  assert.equal(judge(peers(7, 7)), "agreed");
  assert.equal(judge(peers(7, null)), "incomplete");
  assert.deepEqual(judge(peers(7, 8)), [3n]);
  assert.deepEqual(judge(peers(8, 8)), [1n]);
  assert.deepEqual(judge(peers(8, null)), [WHOLE_CLUSTER]);
  assert.deepEqual(judge(peers(8, 9)), [WHOLE_CLUSTER]);
  assert.deepEqual(judge(peers(7, 7, 8, 9)), [4n, 5n]);
  assert.deepEqual(judge(peers(7, 8, 8)), [WHOLE_CLUSTER]);
  const elsewhere = { revision: 20, hash: 8, compactRevision: 10 };
  assert.equal(judge([...peers(7), { id: 3n, answer: elsewhere }]), "incomplete");
});
