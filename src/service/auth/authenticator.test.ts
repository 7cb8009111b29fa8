import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import type { Credential } from "../../rpc/rpc.ts";
import { Authenticator, type AuthenticatorOptions, type Identity } from "./authenticator.ts";

interface MemberState {
  readonly passwordHash: string;
  readonly revision: number;
  readonly isRoot?: boolean;
  readonly sharesUsers?: boolean;
}

/** The authenticator of a member that knows only the user ann, and has verified `jwt`. */
function member(state: MemberState, jwt?: Credential): Authenticator {
  const account = { name: "ann", passwordHash: state.passwordHash, isRoot: state.isRoot ?? true };
  return new Authenticator({
    authStore: { isEnabled: true, revision: state.revision, account: () => account },
    dispatcher: { isFrozen: false },
    tokens: { kind: "jwt", find: () => jwt },
    sharesUsers: () => state.sharesUsers ?? false,
    newSha256: () => {
      const hash = createHash("sha256");
      return { update: (bytes: Uint8Array) => hash.update(bytes), finish: () => hash.digest() };
    },
  } as unknown as AuthenticatorOptions);
}

/** Whether a member in the state `used` accepts a JWT from a login in the state `issued`. */
function accepts(issued: MemberState, used: MemberState): boolean {
  const passwordId = member(issued).passwordClaimOf("ann");
  const jwt = { user: "ann", authRevision: issued.revision, passwordId, use: () => true };
  const identities: Identity[] = [];
  member(used, jwt).identifyForwarded("token", (identity) => identities.push(identity));
  assert.equal(identities.length, 1);
  return identities[0] !== "invalidAuthToken";
}

const OLD = { passwordHash: "old", revision: 5 };
const NEW = { passwordHash: "new", revision: 6 };

test("an administrator's JWT ends with its password, and survives other changes", () => {
  assert.equal(accepts(OLD, NEW), false);
  assert.equal(accepts(OLD, { ...OLD, revision: 6 }), true);
});

test("a lagging member accepts a JWT for the new password, but not from another cluster", () => {
  assert.equal(accepts(NEW, OLD), true);
  assert.equal(accepts(NEW, { ...OLD, sharesUsers: true }), false);
});

test("members accept each other's JWTs if etcd 3.4 has given them different salts", () => {
  assert.equal(accepts(OLD, { ...OLD, passwordHash: "another salt" }), true);
});

test("other users get etcd's claims, unless other clusters accept the JWT", () => {
  const plain = { ...OLD, isRoot: false };
  assert.equal(member(plain).passwordClaimOf("ann"), undefined);
  assert.notEqual(member({ ...plain, sharesUsers: true }).passwordClaimOf("ann"), undefined);
});
