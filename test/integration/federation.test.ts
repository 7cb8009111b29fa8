import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import { test } from "node:test";
import type { FlagValue } from "../../src/embed/options.ts";
import { Client } from "../../src/client/index.ts";
import { startMember } from "../../src/embed/embedded-member.ts";
import { TestAuthority } from "../../src/platform/node/testing/authority.ts";
import { decodeFederationStatus, FederationRole } from "../../src/proto/gen/skeinpb.ts";
import { waitFor } from "../until.ts";

const NOTHING = new Uint8Array(0);

test("a standby follows over TLS with a password, and becomes the primary", async (t) => {
  const dir = mkdtempSync(`${os.tmpdir()}/skein-federation-`);
  const closers: (() => unknown)[] = [];
  t.after(async () => {
    for (const close of closers.toReversed()) await close();
    rmSync(dir, { recursive: true, force: true });
  });
  const authority = await TestAuthority.create(dir);
  const { certFile, keyFile } = await authority.issue("server");
  const caFile = authority.own.certFile;
  writeFileSync(`${dir}/password`, "secret\n");
  const start = async (name: string, more: Record<string, FlagValue>) => {
    const flags = {
      "cert-file": certFile,
      "key-file": keyFile,
      "bcrypt-cost": 4,
      ...more,
      "federation-name": name,
      "federation-trusted-ca-file": caFile,
      "federation-user": "root",
      "federation-password-file": `${dir}/password`,
    };
    const listenClientUrls = ["https://127.0.0.1:0"];
    const member = await startMember({ dataDir: `${dir}/${name}`, listenClientUrls, flags });
    const auth = { username: "root", password: "secret" };
    const client = new Client({ endpoints: member.clientUrls, tls: { caFile }, auth });
    closers.push(
      () => member.close(),
      () => client.close(),
    );
    return { urls: member.clientUrls, client };
  };
  const call = async (client: Client, method: string) => {
    const reply = await client.call(`/skeinpb.Federation/${method}`, NOTHING);
    return decodeFederationStatus(reply, 0, reply.length);
  };

  const east = await start("east", {});
  assert.equal((await call(east.client, "Status")).role, FederationRole.NONE);
  await east.client.auth.userAdd("root", "secret");
  await east.client.auth.userGrantRole("root", "root");
  await east.client.auth.enable();
  // A seed of several chunks.
  await east.client.kv.put("large", "x".repeat(1_000_000));
  const west = await start("west", { "standby-of": east.urls });
  await waitFor("the seed", async () => (await call(west.client, "Status")).serving);
  assert.equal((await west.client.kv.get("large"))!.value.length, 1_000_000);
  assert.equal((await west.client.kv.put("a", "y".repeat(1_500_000))).header.revision, 3);

  const { role, epoch } = await call(west.client, "Switchover");
  assert.deepEqual({ role, epoch }, { role: FederationRole.PRIMARY, epoch: 2 });
  assert.equal((await east.client.kv.put("b", "2")).header.revision, 4);
  assert.equal((await west.client.kv.get("b"))!.modRevision, 4);
});

test("incomplete flags of a federation are refused", async () => {
  for (const [flags, message] of [
    [{ "standby-of": "east:2379" }, /"east:2379" is not a URL/u],
    [{ "witness-user": "u" }, /both --witness-user and --witness-password-file/u],
    [{ "witness-user": "u", "witness-password-file": import.meta.filename }, /needs --federation/u],
    [{ "federation-trusted-ca-file": "/none" }, /\/none does not exist/u],
  ] as const) {
    await assert.rejects(startMember({ inMemory: true, flags }), message);
  }
});
