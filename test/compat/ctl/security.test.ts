// TLS and authentication in the client library and skeinctl, against real servers.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, before, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Mutex, Session } from "../../../src/client/index.ts";
import type { ClientOptions, TlsOptions } from "../../../src/client/index.ts";
import { freePorts } from "../../integration/server-process.ts";
import { oraclePath } from "../oracles/oracles.ts";
import type { Tool } from "./live.ts";
import { normalise } from "./normalise.ts";
import { securityScript } from "./security-script.ts";
import { type ServerProgram, skeinProgram, startServer } from "./servers.ts";
import { type Step, step } from "./step.ts";
import { identityOf, runTool, skeinctl } from "./suite.ts";

const ETCD = { label: "etcd", command: oraclePath("etcd", "3.7") ?? "", prefix: [] };
const ETCDCTL = { label: "etcdctl", command: oraclePath("etcdctl", "3.7") ?? "", prefix: [] };
/** The server that the client library and skeinctl talk to. */
const SERVER: ServerProgram = skeinProgram();

const OPTIONS = {
  skip: ETCD.command === "" && "etcd 3.7 is missing: npm run oracles",
  timeout: 300_000,
};
const DIR = mkdtempSync(path.join(tmpdir(), "skein-tls-"));
const file = (name: string): string => path.join(DIR, name);
const CA = { caFile: file("ca.crt") };
const TLS = { ...CA, certFile: file("client.crt"), keyFile: file("client.key") };

function makeCertificate(name: string, extra = ""): void {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
  const line = `${request} -subj /CN=${name} -keyout ${name}.key -out ${name}.crt ${extra}`;
  execFileSync("openssl", line.trim().split(" "), { cwd: DIR, stdio: "pipe" });
}

before(() => {
  if (OPTIONS.skip !== false) return;
  const signed = "-CA ca.crt -CAkey ca.key -addext subjectAltName=DNS:localhost,IP:127.0.0.1";
  for (const name of ["ca", "other"]) makeCertificate(name);
  for (const name of ["server", "client"]) makeCertificate(name, signed);
});
after(() => rmSync(DIR, { recursive: true, force: true }));

/** Starts a server with a plaintext listener, and mutual TLS on TCP and on a unix socket. */
async function serve(t: TestContext, program = SERVER, tokens = "simple") {
  const tlsAddress = `127.0.0.1:${(await freePorts(1))[0]}`;
  rmSync(file("localhost:1"), { force: true });
  const server = await startServer(program, [
    `--listen-client-urls=http://$ENDPOINT,https://${tlsAddress},unixs://${file("localhost:1")}`,
    `--cert-file=${file("server.crt")}`,
    `--key-file=${file("server.key")}`,
    `--trusted-ca-file=${file("ca.crt")}`,
    "--client-cert-auth",
    "--bcrypt-cost=4",
    `--auth-token=${tokens}`,
  ]);
  t.after(() => server.kill());
  const connect = (options: Partial<ClientOptions>): Client => {
    const endpoints = [options.tls === undefined ? server.endpoint : tlsAddress];
    const client = new Client({ endpoints, connectTimeoutMs: OPTIONS.timeout, ...options });
    t.after(() => client.close());
    return client;
  };
  return { server, tlsAddress, connect };
}

/** The tools' default timeouts of 2 s and 5 s are too short for a busy machine. */
function withLongTimeouts(command: Step): Step {
  if (command.args.some((arg) => arg.startsWith("--command-timeout"))) return command;
  return { ...command, args: ["--dial-timeout=50s", "--command-timeout=50s", ...command.args] };
}

async function untilConnectionError(t: TestContext, client: Client, text: RegExp): Promise<void> {
  const unexpected = client.kv.get("k").then(
    () => true,
    () => false,
  );
  while (!text.test(client.connectionErrors())) {
    const isConnected = await Promise.race([unexpected, sleep(10, false, { signal: t.signal })]);
    assert.ok(!isConnected, `connected instead of failing with ${text}`);
  }
}

test("skeinctl prints what etcdctl prints for auth, users, roles and TLS", OPTIONS, async (t) => {
  const play = async (tool: Tool, program: ServerProgram): Promise<string[]> => {
    const { server, tlsAddress } = await serve(t, program);
    const identity = await identityOf(server, DIR);
    const outputs: string[] = [];
    for (const each of securityScript(tlsAddress)) {
      const output = normalise(
        each,
        await runTool(tool, withLongTimeouts(each), identity, 1),
        identity,
      );
      outputs.push(`${each.args.join(" ")}\n${output}`.replaceAll(tlsAddress, "TLS"));
    }
    await server.kill();
    return outputs;
  };
  const expected = await play(ETCDCTL, ETCD);
  assert.deepEqual(await play({ ...skeinctl(), partner: ETCDCTL }, SERVER), expected);
});

test("skeinctl prompts twice for a new password, and logs TLS failures", OPTIONS, async (t) => {
  const { server, tlsAddress } = await serve(t);
  const identity = await identityOf(server, DIR);
  const run = async (line: string, stdin = ""): Promise<string> => {
    const { stdout, stderr } = await runTool(
      skeinctl(),
      withLongTimeouts(step(line, { stdin, ownEndpoints: line.includes("--endpoints") })),
      identity,
      0,
    );
    return Buffer.concat([stdout, stderr]).toString();
  };
  assert.match(await run("user add root", "\n"), /Error: empty password/);
  assert.match(await run("user add root", "a\nb\n"), /Error: given passwords are different/);
  assert.match(await run("user add root", "p w\np w\n"), /confirmation: \nUser root created/);
  await run("auth enable");
  assert.equal(await run("txn --user=root", "p w\n\n\n\n"), "Password: \nSUCCESS\n");
  // The command only ends at its timeout, which must leave time for one handshake.
  let output = "";
  for (let timeoutMs = 200; timeoutMs < 60_000 && !output.includes("the CA"); timeoutMs *= 4) {
    output = await run(`get k --endpoints=https://${tlsAddress} --command-timeout=${timeoutMs}ms`);
  }
  assert.match(output, /cannot connect.*the CA/);
});

test("unusable certificates are refused with the name of the file", OPTIONS, () => {
  const cases: [TlsOptions, RegExp][] = [
    [{ caFile: file("missing") }, /missing: no such file/],
    [{ caFile: file("ca.key") }, /ca\.key must contain a PEM certificate/],
    [{ ca: "" }, /tls\.ca must contain/],
    [{ ...CA, ca: "x" }, /only one of ca and caFile/],
    [{ certFile: TLS.certFile }, /not only .*client\.crt/],
    [{ ...TLS, keyFile: file("ca.crt") }, /ca\.crt must contain an unencrypted PEM private key/],
    [{ ...TLS, keyFile: file("ca.key") }, /ca\.key is not the key of .*client\.crt/],
  ];
  for (const [tls, message] of cases) {
    const create = (): void => new Client({ endpoints: ["127.0.0.1:1"], tls }).close();
    assert.throws(create, { name: "TlsConfigError", message });
  }
});

test("the server is verified, and a failed handshake is explained", OPTIONS, async (t) => {
  const { connect } = await serve(t);
  await connect({ tls: { ...TLS, serverName: "localhost." } }).kv.get("k");
  const cases: [TlsOptions, RegExp][] = [
    [{ ...TLS, caFile: file("other.crt") }, /configure the CA/],
    [{ ...TLS, serverName: "elsewhere" }, /connect by a name/],
    [{ ...TLS, serverName: "10.0.0.1" }, /connect by a name/],
    [CA, /needs a valid client certificate/],
  ];
  for (const [tls, text] of cases) {
    const client = connect({ tls });
    await untilConnectionError(t, client, text);
    await assert.rejects(
      client.kv.get("k", { timeoutMs: 1 }),
      ({ cause }: Error) => cause instanceof Error,
    );
    client.close();
  }
});

test("a reconnect reads rotated files, and survives a half-written one", OPTIONS, async (t) => {
  const { connect } = await serve(t);
  const caFile = file("rotated.crt");
  copyFileSync(file("other.crt"), caFile);
  const client = connect({ tls: { ...TLS, caFile } });
  writeFileSync(caFile, "");
  await untilConnectionError(t, client, /rotated\.crt must contain/);
  copyFileSync(CA.caFile, caFile);
  assert.equal(await client.kv.get("k"), null);
});

for (const tokens of ["simple", `jwt,sign-method=HS256,priv-key=${file("other.key")}`]) {
  const kind = tokens.split(",")[0];
  test(`calls, watches, leases and locks refresh a stale ${kind} token`, OPTIONS, async (t) => {
    const { connect } = await serve(t, SERVER, tokens);
    const { auth } = connect({ auth: { username: "root", password: "pw" } });
    await auth.userAdd("root", "pw");
    await auth.userGrantRole("root", "root");
    await auth.enable();
    await auth.roleAdd("app");
    await auth.roleGrantPermission("app", {
      type: "readwrite",
      key: Buffer.from("a/"),
      prefix: true,
    });
    await auth.userAdd("ann", "pw");
    await auth.userGrantRole("ann", "app");
    // This drops simple tokens and makes the revision in a JWT old.
    const invalidate = () => auth.userChangePassword("ann", "pw");
    const fixed = connect({ token: (await auth.authenticate("ann", "pw")).token });
    const { header } = await fixed.kv.put("a/k", "v");
    const client = connect({ tls: TLS, auth: { username: "ann", password: "pw" } });
    const first = await Session.open(client);
    const second = await Session.open(client);

    await invalidate();
    await assert.rejects(fixed.kv.get("a/k"), { code: /InvalidAuthToken|AuthOldRevision/ });
    const { value: batch } = await client.watch("a/k", { startRevision: header.revision }).next();
    assert.equal(batch?.events.length, 1);
    await invalidate();
    const lock = await new Mutex(first, "a/lock").lock();
    const waiting = new Mutex(second, "a/lock").lock();
    await invalidate();
    assert.equal((await client.lease.keepAliveOnce(first.id)).ttl, 60);
    await invalidate();
    await lock.unlock();
    assert.ok((await waiting).revision > lock.revision);

    await auth.userChangePassword("ann", "other");
    await assert.rejects(client.kv.get("a/k"), { code: "AuthFailed" });
    await auth.disable();
    assert.notEqual(await client.kv.get("a/k"), null);
  });
}

test("the example of users and roles works", OPTIONS, async (t) => {
  const { tlsAddress } = await serve(t);
  const program = readFileSync(new URL("../../../examples/users.ts", import.meta.url), "utf8")
    .replace("127.0.0.1:2379", tlsAddress)
    .replace("skeindb/client", import.meta.resolve("../../../src/client/index.ts"));
  writeFileSync(file("users.mts"), program);
  const output = execFileSync(process.execPath, ["users.mts"], {
    cwd: DIR,
    timeout: OPTIONS.timeout,
  });
  assert.equal(String(output), "etcdserver: permission denied\n");
});
