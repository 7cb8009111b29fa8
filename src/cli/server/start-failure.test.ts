import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskError } from "../../platform/disk.ts";
import { type MemberConfig, memberConfig } from "../../replica/config.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { explainFault, explainStartFailure } from "./start-failure.ts";

test("faults of the disk are told apart, with what to do", () => {
  const kinds = { ENOSPC: "no space", EDQUOT: "no space", EROFS: "read-only", EIO: "I/O error" };
  for (const [code, kind] of Object.entries(kinds)) {
    const fault = explainFault(new DiskError(code, "/data/db", "read"));
    assert.equal(fault?.message, `read /data/db: ${code} (${kind})`);
    assert.notEqual(fault?.remedy, "");
  }
});

test("corruption found at run time is explained; other errors are bugs", () => {
  const damage = new BoltError({ code: "damaged", message: "page 7 is odd", file: "/data/db" });
  assert.match(explainFault(damage)!.message, /page 7 is odd .*\/data\/db/);
  assert.equal(explainFault(new TypeError("x is not a function")), null);
  assert.equal(explainStartFailure(new TypeError("x")).message, "x");
});

function remedyFor(config: Partial<MemberConfig>): string {
  const damage = new BoltError({ code: "invalid", message: "invalid database", file: "db" });
  return explainStartFailure(damage, memberConfig({ dataDir: "data", ...config })).remedy;
}

test("the remedy for damage names the peers, and then the command for this member's files", () => {
  // A POSIX shell gets single quotes, and cmd.exe double ones.
  const command = /majority.* --data-dir (['"]).*a \$&\1 recovered.db$/;
  assert.match(remedyFor({ dataDir: "/a $&" }), command);
  assert.match(remedyFor({ walDir: "/log" }), /--wal-dir \S*log'? recovered.db$/);
  assert.match(remedyFor({ encryptionKey: { file: "/k", command: "" } }), /--encryption-key-file/);
  const withCommand = remedyFor({ encryptionKey: { file: "", command: "echo secret" } });
  assert.match(withCommand, /--encryption-key-command COMMAND recovered.db$/);
});

test("a standby is not sent to a command that refuses its files", () => {
  const federation = {
    ...memberConfig({ dataDir: "data" }).federation,
    standbyOf: ["http://primary:2379"],
  };
  assert.doesNotMatch(remedyFor({ federation }), /skeinutl recover/);
});
