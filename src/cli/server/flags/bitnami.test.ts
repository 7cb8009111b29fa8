import assert from "node:assert/strict";
import { test } from "node:test";
import type { Environment } from "./environment.ts";
import { type Interpretation, interpret } from "./interpret.ts";

const OLD_DATA = "/bitnami/etcd/data";

/** `members` are the directories that have a member. */
function read(env: Environment, members: readonly string[] = []): Interpretation {
  return interpret([], { env, readFile: () => "", hasMember: (dir) => members.includes(dir) });
}

function refusalOf(outcome: Interpretation): string {
  return outcome.kind === "invalid" ? outcome.message : `the outcome is ${outcome.kind}`;
}

test("a member does not start empty beside the data of Bitnami's image", () => {
  assert.match(refusalOf(read({}, [OLD_DATA])), /set ETCD_DATA_DIR=\/bitnami\/etcd\/data/);
  assert.equal(read({ ETCD_DATA_DIR: OLD_DATA }, [OLD_DATA]).kind, "run", "the remedy works");
  assert.equal(read({ ETCD_DATA_DIR: "other" }, [OLD_DATA]).kind, "run", "the user has chosen");
  assert.equal(read({}, [OLD_DATA, "default.etcd"]).kind, "run", "an existing member goes on");
});

for (const [variable, value] of Object.entries({
  ETCD_ROOT_PASSWORD: "hunter2",
  ETCD_ROOT_PASSWORD_FILE: "/run/secrets/password",
  ALLOW_NONE_AUTHENTICATION: "no",
})) {
  test(`${variable} does not create an open cluster`, () => {
    const env = { [variable]: value, ETCD_DATA_DIR: OLD_DATA };
    assert.match(refusalOf(read({ [variable]: value })), /asks for authentication.*auth enable/);
    assert.match(refusalOf(read(env)), /asks for authentication.*auth enable/);
    assert.partialDeepStrictEqual(read(env, [OLD_DATA]), { kind: "run", authRequiredBy: variable });
    assert.equal(read({ [variable]: "" }).kind, "run", "an empty variable is unset");
    const underScripts = read({ ...env, BITNAMI_ROOT_DIR: "/opt/bitnami" });
    assert.partialDeepStrictEqual(underScripts, { kind: "run", authRequiredBy: undefined });
  });
}

test("TLS settings that only Bitnami's scripts read are refused, also with existing data", () => {
  for (const variable of [
    "ETCD_CFG_CERT_FILE",
    "ETCD_CFG_PEER_CLIENT_CERT_AUTH",
    "ETCD_CFG_TRUSTED_CA_FILE",
    "ETCD_CLIENT_CERT_AUTH_FILE",
    "ETCD_TRUSTED_CA_FILE_FILE",
    "ETCD_PEER_AUTO_TLS_FILE",
  ]) {
    assert.match(refusalOf(read({ [variable]: "true" }, ["default.etcd"])), RegExp(variable));
  }
  const harmless = { ETCD_CFG_AUTO_TLS: "false", ALLOW_NONE_AUTHENTICATION: "Yes" };
  assert.equal(read(harmless).kind, "run");
});

test("a member does not start empty in place of Bitnami's restore", () => {
  const env = { ETCD_START_FROM_SNAPSHOT: "yes" };
  assert.match(refusalOf(read(env)), /skeinutl snapshot restore/);
  assert.equal(read(env, ["default.etcd"]).kind, "run");
});
