import assert from "node:assert/strict";
import { test } from "node:test";
import { fromHex, utf8 } from "../../base/testing/bytes.ts";
import type { Permission } from "../../proto/gen/authpb.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { readEntry } from "../../storage/schema/entry.ts";
import { AuthStore } from "./auth-store.ts";

const hash = (): Uint8Array => utf8("$2a$10$xxx");

function permission(permType: number, key: string, rangeEnd: string): Permission {
  return { permType, key: utf8(key), rangeEnd: utf8(rangeEnd) };
}

/** The user alice, who holds the role r1, at revision 4. */
function withAlice(backend = openMemoryBackend()): AuthStore {
  const authStore = new AuthStore(backend);
  authStore.addUser("alice", hash);
  authStore.addRole("r1");
  authStore.grantRole("alice", "r1");
  return authStore;
}

test("users, roles and their revision are stored in etcd's bytes", () => {
  const backend = openMemoryBackend();
  withAlice(backend).grantPermission("r1", permission(2, "/a", "/b"));
  for (const [bucket, key, hex] of [
    ["authUsers", "alice", "0a05616c696365120a243261243130247878781a0272312200"],
    ["authRoles", "r1", "0a027231120a080212022f611a022f62"],
    ["auth", "authRevision", "0000000000000005"],
  ] as const) {
    assert.deepEqual(readEntry(backend, { bucket, key }), fromHex(hex));
  }
});

test("a failed change or a repeated role grant keeps the auth revision", () => {
  const authStore = withAlice();
  for (const [found, expected] of [
    [authStore.addUser("", hash), "userEmpty"],
    [authStore.addUser("alice", hash), "userExists"],
    [authStore.changePassword("bob", hash), "userNotFound"],
    [authStore.deleteUser("bob"), "userNotFound"],
    [authStore.grantRole("alice", "r2"), "roleNotFound"],
    [authStore.grantRole("alice", "r1"), null],
    [authStore.revokeRole("alice", "r2"), "roleNotGranted"],
    [authStore.addRole(""), "roleEmpty"],
    [authStore.addRole("é".repeat(16_385)), "nameTooLong"],
    [authStore.addUser("u".repeat(32_769), hash), "nameTooLong"],
    [authStore.addRole("r1"), "roleExists"],
    [authStore.deleteRole("root"), "roleNotFound"],
    [authStore.grantPermission("r2", undefined), "permissionNotGiven"],
    [authStore.grantPermission("r2", permission(0, "a", "a")), "invalidAuthManagement"],
    [authStore.grantPermission("r1", permission(0, "", "\0")), "invalidAuthManagement"],
    [authStore.revokePermission("r1", permission(0, "a", "")), "permissionNotGranted"],
  ]) {
    assert.equal(found, expected);
  }
  assert.equal(authStore.revision, 4);
});

test("a user's roles are in bytewise order, and a deleted one is taken away in one change", () => {
  const authStore = withAlice();
  for (const role of ["\u{1f511}", "\uff21"]) {
    authStore.addRole(role);
    authStore.grantRole("alice", role);
  }
  authStore.deleteRole("r1");
  assert.deepEqual(authStore.rolesOf("alice"), ["\uff21", "\u{1f511}"]);
  assert.equal(authStore.revision, 9);
});

test("a grant replaces only the first permission of its key; a revocation takes all copies", () => {
  const authStore = withAlice();
  const single = permission(1, "a", "");
  const range = permission(0, "a", "c");
  for (const each of [permission(0, "a", ""), range, range, single])
    authStore.grantPermission("r1", each);
  assert.deepEqual(authStore.permissionsOf("r1"), [single, range, range]);
  authStore.revokePermission("r1", range);
  assert.deepEqual(authStore.permissionsOf("r1"), [single]);
});

test("the role root shows a permission for everything, once it exists", () => {
  const authStore = withAlice();
  assert.equal(authStore.permissionsOf("root"), "roleNotFound");
  authStore.addRole("root");
  assert.deepEqual(authStore.permissionsOf("root"), [permission(2, "", "\0")]);
});
