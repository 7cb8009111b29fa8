import assert from "node:assert/strict";
import { test } from "node:test";
import { fromHex, utf8 } from "../../base/testing/bytes.ts";
import type { Backend, PlainBucket } from "../backend/backend.ts";
import { openMemoryBackend } from "../testing/memory/memory-backend.ts";
import { writeAlarm } from "./alarms.ts";
import { isAuthEnabled } from "./auth.ts";
import { writeClusterVersion, writeDowngrade } from "./cluster-info.ts";
import { writeConfState } from "./conf-state.ts";
import { writeConsistentIndex } from "./consistent-index.ts";
import { SchemaError } from "./error.ts";
import { removeMember, writeMember } from "./members.ts";
import { readSchema } from "./open-schema.ts";

function put(backend: Backend, bucket: PlainBucket, key: string, hex: string): void {
  backend.put(bucket, utf8(key), fromHex(hex));
}

const EMPTY = {
  consistentIndex: 0,
  term: 0,
  confState: null,
  members: [],
  removed: [],
  clusterVersion: null,
  downgrade: null,
  alarms: [],
  storageVersion: { version: null, isWritten: false },
};

test("a new database says nothing, and may be opened", () => {
  const state = readSchema(openMemoryBackend());
  assert.deepEqual(state, EMPTY);
  assert.equal(isAuthEnabled(openMemoryBackend()), false);
});

test("an entry whose key has grown into its value is not taken for a missing one", () => {
  const cases: [PlainBucket, string][] = [
    ["auth", "authRevision"],
    ["auth", "authEnabled"],
    ["cluster", "clusterVersion"],
    ["meta", "term"],
  ];
  for (const [bucket, key] of cases) {
    const backend = openMemoryBackend();
    put(backend, bucket, `${key.slice(0, -1)}~`, "00");
    assert.deepEqual(readSchema(backend), EMPTY, "other keys are allowed");
    put(backend, bucket, `${key}\0`, "0000000000000100");
    const problem = `the key has ${key.length + 1} bytes instead of ${key.length}`;
    assert.throws(() => readSchema(backend), { name: "SchemaError", bucket, key, problem });
  }
});

test("everything that was written is read, of a root as well", () => {
  const backend = openMemoryBackend();
  const member = { id: 0xeb24df917c9c151n, name: "a", peerUrls: ["p"], clientUrls: ["c"] };
  const confState = {
    voters: [member.id],
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  };
  const downgrade = { isEnabled: false, targetVersion: "" };
  const alarm = { memberId: 5n, type: 1 };
  writeConsistentIndex(backend, { index: 23, term: 2 });
  writeConfState(backend, confState);
  writeMember(backend, { ...member, isLearner: false });
  removeMember(backend, 2n ** 64n - 1n);
  writeClusterVersion(backend, "3.6.0");
  writeDowngrade(backend, downgrade);
  writeAlarm(backend, alarm);
  put(backend, "meta", "storageVersion", Buffer.from("3.6.0").toString("hex"));
  const expected = {
    consistentIndex: 23,
    term: 2,
    confState,
    members: [{ ...member, isLearner: false }],
    removed: [2n ** 64n - 1n],
    clusterVersion: "3.6.0",
    downgrade,
    alarms: [alarm],
    storageVersion: { version: { major: 3, minor: 6 }, isWritten: true },
  };
  assert.deepEqual(readSchema(backend), expected);
  const root = backend.openRoot();
  removeMember(backend, member.id);
  assert.deepEqual(readSchema(root), expected);
  root.close();
});

test("a version that Skein does not know is refused before anything else is looked at", () => {
  const cases: [string, string][] = [
    ["3.8.0", `version "3.8.0" is not supported`],
    ["4.0.0", "changing major storage version is not supported"],
  ];
  for (const [version, problem] of cases) {
    const backend = openMemoryBackend();
    put(backend, "members", "of another form", "00");
    put(backend, "meta", "storageVersion", Buffer.from(version).toString("hex"));
    assert.throws(
      () => readSchema(backend),
      (error) => {
        assert.ok(error instanceof SchemaError);
        assert.equal(error.bucket, "meta");
        assert.equal(error.key, "storageVersion");
        assert.equal(error.problem, problem);
        assert.match(error.remedy, /the version that wrote it/u);
        return true;
      },
    );
  }
});

test("authentication that is on is refused; users and roles are not", () => {
  const cases: [PlainBucket, string, string, boolean][] = [
    ["auth", "authEnabled", "01", true],
    ["auth", "authEnabled", "00", false],
    ["auth", "authRevision", "0000000000000001", false],
    // The user and the role that etcd makes when authentication is switched on for a trial.
    [
      "authUsers",
      "alice",
      "0a05616c696365 120a24326124313024787878 1a027231 2200".replaceAll(" ", ""),
      false,
    ],
    ["authRoles", "r1", "0a027231120412022f61", false],
  ];
  for (const [bucket, key, hex, expected] of cases) {
    const backend = openMemoryBackend();
    put(backend, bucket, key, hex);
    readSchema(backend);
    assert.equal(isAuthEnabled(backend), expected);
  }
  for (const hex of ["", "02", "0100", "31"]) {
    const backend = openMemoryBackend();
    put(backend, "auth", "authEnabled", hex);
    assert.throws(() => readSchema(backend), { name: "SchemaError", key: "authEnabled" });
  }
});

test("corruption is reported with its bucket and key", () => {
  const cases: [PlainBucket, string][] = [
    ["meta", "consistent_index"],
    ["meta", "confState"],
    ["members", "zz"],
    ["members_removed", "zz"],
    ["cluster", "clusterVersion"],
    ["cluster", "downgrade"],
    ["alarm", "zz"],
    ["auth", "authEnabled"],
    ["auth", "authRevision"],
    ["authUsers", "alice"],
    ["authRoles", "r1"],
  ];
  for (const [bucket, key] of cases) {
    const backend = openMemoryBackend();
    put(backend, bucket, key, "ff");
    assert.throws(() => readSchema(backend), { name: "SchemaError", bucket, key });
  }
});
