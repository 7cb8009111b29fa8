// TLS in whole members. The handshake's own rules are tested in src/platform/node/tls.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { Client, type TlsOptions } from "../../src/client/index.ts";
import { httpUrl, type MemberConfig, memberConfig } from "../../src/replica/config.ts";
import type { Member } from "../../src/member/member.ts";
import { StartError } from "../../src/replica/start-error.ts";
import { runMember } from "../../src/embed/run-member.ts";
import { TestAuthority } from "../../src/platform/node/testing/authority.ts";
import { needOracle } from "../compat/oracles/oracles.ts";
import { waitFor } from "../until.ts";
import { cleanEnv, Program, ROOT } from "./program.ts";
import { freePort, freePorts } from "./server-process.ts";

const HOST = "127.0.0.1";
const dir = mkdtempSync(path.join(tmpdir(), "skein-tls-"));
after(() => rmSync(dir, { recursive: true }));
const ca = await TestAuthority.create(dir);
const user = await ca.issue("user");
const USER = { ca: ca.own.cert, cert: user.cert, key: user.key };
const MUTUAL = { ...(await ca.issue("server")), trustedCaFile: ca.own.certFile };

const https = (port = 0) => httpUrl(HOST, port, "https");

async function run(command: string, ...args: string[]): Promise<string> {
  const env = cleanEnv({ no_proxy: "*" });
  return (await promisify(execFile)(command, args, { cwd: ROOT, env })).stdout;
}

async function start(t: TestContext, config: Partial<MemberConfig>): Promise<Member> {
  const dataDir = mkdtempSync(path.join(dir, "data-"));
  const member = await runMember(
    memberConfig({ dataDir, listenPeerUrls: [], listenClientUrls: [https()], ...config }),
  );
  t.after(() => member.close());
  return member;
}

/** One attempt on a new connection. */
async function put(endpoints: readonly string[], tls?: TlsOptions): Promise<void> {
  const client = new Client({ endpoints, ...(tls && { tls }), retriesMax: 1, timeoutMs: 30_000 });
  await client.kv.put("k", "v").finally(() => client.close());
}

test("http and https share an address, beside unixs and https metrics", async (t) => {
  const [port, metricsPort] = await freePorts(2);
  const address = { kind: "unix", path: path.join(dir, "localhost:1") } as const;
  const member = await start(t, {
    clientTls: MUTUAL,
    hostWhitelist: [HOST],
    listenClientUrls: [
      httpUrl(HOST, port!),
      https(port),
      { scheme: "unixs", address, text: `unixs://${address.path}` },
    ],
    listenMetricsUrls: [https(metricsPort)],
  });
  assert.equal(member.clientUrls.length, 3);
  for (const url of member.clientUrls)
    await put([url], url.startsWith("http:") ? undefined : { ...USER, serverName: "localhost" });
  const curl = (...args: string[]) =>
    run("curl", "-sS", "-w%{http_version}", ...ca.clientFlags(user), ...args);
  assert.match(await curl(`http://${HOST}:${port}/version`), /etcdserver.*1\.1$/s);
  assert.match(await curl(`${https(port).text}/version`), /etcdserver.*2$/s);
  assert.match(await curl("--http1.1", `${https(port).text}/version`), /etcdserver.*1\.1$/s);
  assert.match(await curl(`${https(metricsPort).text}/metrics`), /skein_tls_certificate_expiry/);
  // The host whitelist applies to plaintext only.
  assert.match(await curl("-HHost: other", `${https(port).text}/version`), /etcdserver/);
  await assert.rejects(curl(`http://${HOST}:${metricsPort}/metrics`));
  await assert.rejects(run("curl", "-k", `${https(metricsPort).text}/metrics`));
});

test("auto-TLS reuses its certificate, and serves a separate HTTP URL", async (t) => {
  const dataDir = path.join(dir, "auto");
  const http = https(await freePort());
  const config = { dataDir, clientTls: { autoTls: true }, listenClientHttpUrls: [http] };
  await (await start(t, config)).close();
  const certFile = path.join(dataDir, "fixtures/client/cert.pem");
  const cert = readFileSync(certFile, "utf8");
  assert.equal(statSync(path.join(dataDir, "fixtures/client/key.pem")).mode & 0o777, 0o600);
  await put((await start(t, config)).clientUrls, { ca: cert });
  assert.match(await run("curl", "--cacert", certFile, `${http.text}/health`), /"health":"true"/);
});

test("the CRL applies to separate gRPC and HTTP ports (GHSA-3wh4-j44w-pg92)", async (t) => {
  const revoked = await ca.issue("revoked");
  const crlFile = path.join(dir, "split.crl");
  writeFileSync(crlFile, await ca.revoke(revoked));
  const [grpc, http, metrics] = (await freePorts(3)).map((port) => https(port));
  await start(t, {
    clientTls: { ...MUTUAL, crlFile },
    listenClientUrls: [grpc!],
    listenClientHttpUrls: [http!],
    listenMetricsUrls: [metrics!],
  });
  for (const { text } of [grpc!, http!, metrics!]) {
    // curl succeeds with any HTTP status, so only the handshake decides.
    await run("curl", ...ca.clientFlags(user), text);
    await assert.rejects(run("curl", ...ca.clientFlags(revoked), text), Error, text);
  }
});

test("TLS to a plaintext client or peer port fails, and the member serves on", async (t) => {
  const [port, peerPort] = await freePorts(2);
  const member = await start(t, {
    listenClientUrls: [httpUrl(HOST, port!)],
    listenPeerUrls: [httpUrl(HOST, peerPort!)],
  });
  for (const each of [port, peerPort]) {
    // curl's code 35 is a failed handshake; a timeout would be 28.
    await assert.rejects(run("curl", "-km10", https(each).text), { code: 35 });
  }
  await put(member.clientUrls);
});

test("bad settings stop the start with a remedy, and leave no files", async (t) => {
  const cases: [Partial<MemberConfig>, RegExp][] = [
    [{}, /must be provided for client url https/],
    [{ listenPeerUrls: [https()] }, /--peer-cert-file.*must be provided for peer url/],
    [{ listenClientUrls: [], listenClientHttpUrls: [https()] }, /for client url/],
    [{ listenClientUrls: [], listenMetricsUrls: [https()] }, /for metrics secure url/],
    [{ clientTls: { certFile: "a" } }, /must both be present/],
    [{ clientTls: { ...MUTUAL, keyFile: "gone.key" } }, /--key-file gone\.key/],
    [{ peerTls: { ...MUTUAL, clientKeyFile: "a" } }, /both be present or both absent/],
    [{ peerTls: { ...MUTUAL, allowedCommonNames: ["a"], allowedHostnames: ["b"] } }, /exclusive/],
    [{ clientTls: { autoTls: true }, selfSignedCertValidityYears: 0 }, /greater than 0/],
    [{ tlsMaxVersion: "TLS1.2", cipherSuites: ["TLS_RSA_WITH_RC4_128_SHA"] }, /no supported/],
  ];
  const dataDir = path.join(dir, "never");
  for (const [config, message] of cases) {
    await assert.rejects(start(t, { ...config, dataDir }), {
      name: StartError.name,
      message,
      remedy: /\.$/,
    });
  }
  assert.equal(existsSync(dataDir), false);
});

test("shards replicate over peer TLS, and their path needs a client certificate", async (t) => {
  const urls = (await freePorts(2)).map((port) => https(port));
  const configs = urls.map((url, at) => ({
    name: `m${at}`,
    initialCluster: urls.map(({ text }, each) => ({ name: `m${each}`, peerUrls: [text] })),
    initialAdvertisePeerUrls: [url],
    listenPeerUrls: [url],
    clientTls: MUTUAL,
    peerTls: MUTUAL,
    shards: 2,
  }));
  const [member] = await Promise.all(configs.map((config) => start(t, config)));
  await waitFor("a put", () =>
    put(member!.clientUrls, USER).then(
      () => true,
      () => false,
    ),
  );
  const post = ["--cacert", ca.own.certFile, "-sm30", "-dx", `${urls[0]!.text}/skein/shards`];
  await assert.rejects(run("curl", ...post));
  const identity = ["--cert", user.certFile, "--key", user.keyFile];
  assert.match(await run("curl", ...identity, ...post), /cluster ID mismatch/);
});

test("a cluster changes its CA under load without a failed request", async (t) => {
  const files = { ...(await ca.issue("member")), trustedCaFile: path.join(dir, "bundle.crt") };
  writeFileSync(files.trustedCaFile, ca.own.cert);
  const urls = (await freePorts(3)).map((port) => https(port));
  const configs = urls.map((url, at) => ({
    name: `m${at}`,
    initialCluster: urls.map(({ text }, each) => ({ name: `m${each}`, peerUrls: [text] })),
    initialAdvertisePeerUrls: [url],
    listenPeerUrls: [url],
    clientTls: files,
    peerTls: files,
  }));
  const members = await Promise.all(configs.slice(0, 2).map((config) => start(t, config)));
  const endpoints = members.flatMap(({ clientUrls }) => clientUrls);
  const newCa = await TestAuthority.create(dir, "new-ca");
  const newMember = await newCa.issue("member");
  const newUser = await newCa.issue("user");
  let tls = { ...USER, ca: ca.own.cert + newCa.own.cert };
  // This client knows only the old CA, so it could not reconnect.
  const old = new Client({
    endpoints: [endpoints[0]!],
    tls: USER,
    retriesMax: 1,
    timeoutMs: 30_000,
  });
  t.after(() => old.close());
  const steps = [
    () => writeFileSync(files.trustedCaFile, ""),
    () => writeFileSync(files.trustedCaFile, tls.ca),
    () => writeFileSync(files.certFile, newMember.cert),
    () => writeFileSync(files.keyFile, newMember.key),
    () => void (tls = { ca: newCa.own.cert, cert: newUser.cert, key: newUser.key }),
    () => writeFileSync(files.trustedCaFile, newCa.own.cert),
  ];
  const load = (): Promise<unknown>[] => [
    ...Array.from({ length: 20 }, () => old.kv.put("k", "v")),
    ...endpoints.map((endpoint) => put([endpoint], tls)),
  ];
  for (const step of steps) {
    const inFlight = load();
    await Promise.race(inFlight);
    step();
    await Promise.all([...inFlight, ...load()]);
  }
  const curl = (...args: string[]) => run("curl", "-k", ...args, `${endpoints[0]}/metrics`);
  assert.match(
    await curl(...newCa.clientFlags(newUser)),
    /rejected_connections_total\{endpoint="client"\} 0/,
  );
  await assert.rejects(curl(...ca.clientFlags(user)));
  // The third member has never known the old CA.
  await put((await start(t, configs[2]!)).clientUrls, tls);
});

test("etcdctl and curl can use the certificates of `npm run cluster -- --tls`", async (t) => {
  const etcdctl = needOracle(t, "etcdctl", "3.7");
  if (etcdctl === undefined) return;
  const home = mkdtempSync(path.join(dir, "demo-"));
  const ports = await freePorts(6);
  const layout = [0, 1, 2].map((at) => ({
    name: `m${at}`,
    clientPort: ports[at],
    peerPort: ports[3 + at],
    usesTls: true,
  }));
  writeFileSync(path.join(home, "cluster.json"), JSON.stringify(layout));
  const url = `https://${HOST}:${ports[0]}`;
  const file = (name: string): string => path.join(home, "tls", name);
  const tls = ["--cacert", file("ca.crt"), "--cert", file("root.crt"), "--key", file("root.key")];
  const main = [process.execPath, "src/cli/cluster/main.ts"];
  const cluster = new Program([...main, "3", "--tls", "--data-dir", home], cleanEnv(), ROOT);
  try {
    await waitFor("cluster", async () => cluster.stdout.includes("--cacert="));
    assert.equal(await run(etcdctl, ...tls, "--endpoints", url, "put", "key", "value"), "OK\n");
    assert.match(await run("curl", ...tls, `${url}/health`), /"health":"true"/);
  } finally {
    cluster.child.kill("SIGTERM");
    await cluster.exited;
  }
  await assert.rejects(run(main[0]!, main[1]!, "--data-dir", home), /was created with --tls/);
});

test("a member without TLS loads neither node:tls nor the certificate library", async () => {
  const script = `
    import { startMember } from "./src/index.ts";
    const urls = ["http://${HOST}:0"];
    const config = { dataDir: process.argv[2], listenClientUrls: urls, listenPeerUrls: urls };
    await (await startMember(config)).close();
    const hasTls = process.moduleLoadList.includes("NativeModule tls");
    console.log(String(hasTls || "metadata" in Reflect));`;
  const file = path.join(dir, "plain.mjs");
  writeFileSync(file, script.replace("./", `${ROOT}/`));
  assert.equal(await run(process.execPath, file, path.join(dir, "plain")), "false\n");
});
