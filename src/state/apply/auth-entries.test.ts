import assert from "node:assert/strict";
import { test } from "node:test";
import { AuthStore } from "../auth/auth-store.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { applyAuth, type AuthRequest } from "./auth-entries.ts";

function add(password: string, hashedPassword: string, noPassword = false): AuthRequest {
  const value = { name: "ann", password, hashedPassword, options: { noPassword } };
  return { case: "authUserAdd", value };
}

test("a password in plain text stops the member, but only where etcd would hash it", () => {
  const authStore = new AuthStore(openMemoryBackend());
  assert.throws(() => applyAuth(authStore, 7, add("secret", "")), /entry 7 .* plain text.* etcd/u);
  assert.deepEqual(authStore.users(), []);
  assert.equal(authStore.revision, 1);
  assert.equal(applyAuth(authStore, 8, add("secret", "", true)), null);
  assert.equal(applyAuth(authStore, 9, add("secret", "")), "userExists");
});

test("a hash has to be standard base64 with padding; line ends do not count", () => {
  const authStore = new AuthStore(openMemoryBackend());
  for (const hash of ["aGFzaA", "a-_A", "!!!!", "a===", "aA==aA=="]) {
    assert.equal(applyAuth(authStore, 1, add("", hash)), "noPasswordUser", hash);
  }
  assert.equal(applyAuth(authStore, 2, add("", "aGFz\naA==")), null);
});
