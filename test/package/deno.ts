// The client with TLS in Deno, whose TLS is not OpenSSL.

import assert from "node:assert/strict";
import { appendFileSync, mkdtempSync, writeFileSync } from "node:fs";
import path from "node:path";
import { startMember } from "../../src/index.ts";
import { TestAuthority } from "../../src/platform/node/testing/authority.ts";
import { output } from "./programs.ts";

const LIBC = process.platform === "linux" ? "-glibc" : "";
const NAME = `@deno/${process.platform}-${process.arch}${LIBC}`;
/** The package that has Deno's executable for this machine. */
export const DENO_PACKAGE = `${NAME}@2.9.10`;

const PROGRAM = `import { Client } from "skeindb-client";
  const client = new Client(JSON.parse(Deno.args[0]));
  console.log(await client.kv.put("a", "1").then(() => "stored", (error) => error.message));
  client.close();`;

/** Connects to a member with mutual TLS, from a project that has installed Deno and the client. */
export async function useTlsInDeno(project: string): Promise<void> {
  const dir = mkdtempSync(path.join(project, "deno-"));
  const root = await TestAuthority.create(dir);
  const stranger = await TestAuthority.create(dir);
  const middle = new TestAuthority(await root.issue("middle", { isAuthority: true }));
  const server = await middle.issue("server");
  appendFileSync(server.certFile, `\n${middle.own.cert}`);
  const { certFile, keyFile } = await root.issue("client");
  const caFile = root.own.certFile;
  await using member = await startMember({
    inMemory: true,
    listenClientUrls: ["https://127.0.0.1:0"],
    flags: { "cert-file": server.certFile, "key-file": server.keyFile, "trusted-ca-file": caFile },
  });
  writeFileSync(path.join(dir, "put.mjs"), PROGRAM);
  const put = (changes: object): Promise<string> => {
    const options = {
      endpoints: member.clientUrls,
      tls: { caFile, certFile, keyFile, ...changes },
    };
    const deno = path.join(project, "node_modules", NAME, "deno");
    return output(dir, [deno, "run", "--allow-all", "put.mjs", JSON.stringify(options)]);
  };
  assert.match(await put({ caFile: stranger.own.certFile }), /unknown authority/);
  assert.match(await put({ caFile: undefined }), /unknown authority/);
  assert.match(await put({ serverName: "other.example" }), /is valid for/);
  assert.equal(member.status().keys, 0);
  assert.equal(await put({}), "stored\n");
}
