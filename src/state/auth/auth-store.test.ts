import assert from "node:assert/strict";
import { test } from "node:test";
import type { Permission } from "../../proto/gen/authpb.ts";
import { bytesOf, textBytes } from "../../proto/testing/hex.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { readEntry } from "../../storage/schema/entry.ts";
import { Accounts } from "./auth-store.ts";

const hash = (): Uint8Array => textBytes("$2a$10$xxx");

function permission(permType: number, key: string, rangeEnd: string): Permission {
  return { permType, key: textBytes(key), rangeEnd: textBytes(rangeEnd) };
}

/** The user alice, who holds the role r1, at revision 4. */
function withAlice(backend = openMemoryBackend()): Accounts {
  const accounts = new Accounts(backend);
  accounts.addUser("alice", hash);
  accounts.addRole("r1");
  accounts.grantRole("alice", "r1");
  return accounts;
}

test("users, roles and their revision are stored in etcd's bytes", () => {
  const backend = openMemoryBackend();
  withAlice(backend).grantPermission("r1", permission(2, "/a", "/b"));
  for (const [bucket, key, hex] of [
    ["authUsers", "alice", "0a05616c696365120a243261243130247878781a0272312200"],
    ["authRoles", "r1", "0a027231120a080212022f611a022f62"],
    ["auth", "authRevision", "0000000000000005"],
  ] as const) {
    assert.deepEqual(readEntry(backend, { bucket, key }), bytesOf(hex));
  }
});

test("what fails, or grants a role again, leaves the revision alone", () => {
  const accounts = withAlice();
  for (const [found, expected] of [
    [accounts.addUser("", hash), "userEmpty"],
    [accounts.addUser("alice", hash), "userExists"],
    [accounts.changePassword("bob", hash), "userNotFound"],
    [accounts.deleteUser("bob"), "userNotFound"],
    [accounts.grantRole("alice", "r2"), "roleNotFound"],
    [accounts.grantRole("alice", "r1"), null],
    [accounts.revokeRole("alice", "r2"), "roleNotGranted"],
    [accounts.addRole(""), "roleEmpty"],
    [accounts.addRole("é".repeat(16_385)), "nameTooLong"],
    [accounts.addUser("u".repeat(32_769), hash), "nameTooLong"],
    [accounts.addRole("r1"), "roleExists"],
    [accounts.deleteRole("root"), "roleNotFound"],
    [accounts.grantPermission("r2", undefined), "permissionNotGiven"],
    [accounts.grantPermission("r2", permission(0, "a", "a")), "invalidAuthManagement"],
    [accounts.grantPermission("r1", permission(0, "", "\0")), "invalidAuthManagement"],
    [accounts.revokePermission("r1", permission(0, "a", "")), "permissionNotGranted"],
  ]) {
    assert.equal(found, expected);
  }
  assert.equal(accounts.revision, 4);
});

test("a user's roles are in bytewise order, and a deleted one is taken away in one change", () => {
  const accounts = withAlice();
  for (const role of ["\u{1f511}", "\uff21"]) {
    accounts.addRole(role);
    accounts.grantRole("alice", role);
  }
  accounts.deleteRole("r1");
  assert.deepEqual([accounts.rolesOf("alice"), accounts.revision], [["\uff21", "\u{1f511}"], 9]);
});

test("a grant replaces only the first permission of its key; a revocation takes all copies", () => {
  const accounts = withAlice();
  const [single, range] = [permission(1, "a", ""), permission(0, "a", "c")];
  for (const each of [permission(0, "a", ""), range, range, single])
    accounts.grantPermission("r1", each);
  assert.deepEqual(accounts.permissionsOf("r1"), [single, range, range]);
  accounts.revokePermission("r1", range);
  assert.deepEqual(accounts.permissionsOf("r1"), [single]);
});

test("the role root shows a permission for everything, once it exists", () => {
  const accounts = withAlice();
  assert.equal(accounts.permissionsOf("root"), "roleNotFound");
  accounts.addRole("root");
  assert.deepEqual(accounts.permissionsOf("root"), [permission(2, "", "\0")]);
});
