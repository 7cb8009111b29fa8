// The life of a cluster that `skeinutl init` has written, with real etcdctl and OpenSSL.
// The tests share the cluster, and each builds on those before it.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import * as fs from "node:fs";
import https from "node:https";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, before, test } from "node:test";
import tls from "node:tls";
import { promisify } from "node:util";
import { toByteString } from "../../src/base/text.ts";
import { ctl } from "../../src/cli/ctl/testing/ctl.ts";
import { realWorld } from "../../src/cli/utl/program.ts";
import { runUtl } from "../../src/cli/utl/run.ts";
import { Client } from "../../src/client/index.ts";
import { needOracle } from "../compat/oracles/oracles.ts";
import { until } from "../until.ts";
import { cleanEnv, type Program, spawnServer } from "./program.ts";
import { freePorts } from "./server-process.ts";

const READY = /ready to serve client requests/u;
const exec = promisify(execFile);

async function utl(...args: string[]): Promise<void> {
  const world = { ...realWorld(), env: {}, out: () => {} };
  assert.equal(await runUtl(args.map(toByteString), world, "0"), 0);
}

const top = fs.mkdtempSync(path.join(tmpdir(), "skein-test-"));
const programs = new Map<string, Program>();
const stop = async (name: string): Promise<void> => {
  programs.get(name)!.kill("SIGKILL");
  await programs.get(name)!.exited;
};
after(async () => {
  for (const name of programs.keys()) await stop(name);
  fs.rmSync(top, { recursive: true });
});
const at = (...names: string[]): string => path.join(top, "生产 cluster", ...names);
const start = (name: string, ...flags: string[]): Promise<void> => {
  programs.set(name, spawnServer(["--config-file", at(name, "skein.yml"), ...flags]));
  return programs.get(name)!.saw(READY);
};
const as = async (folder: string, line: string): Promise<string> => {
  const env = { ETCDCTL_FOLDER: toByteString(at(folder)) };
  const { out, err } = await ctl([...line.split(" "), "--command-timeout=30s"], "", env);
  return out + err;
};
// A change of members needs voters that have been connected for five seconds.
const provision = async (line: string): Promise<string> => {
  let output = "";
  await until(async () => {
    output = await as("admin", `member provision ${line}`);
    return !output.includes("unhealthy cluster");
  });
  return output;
};
const ports = await freePorts(8);
const address = (index: number, host = "127.0.0.1"): string =>
  `${host}:${ports[2 * index]}:${ports[2 * index + 1]}`;
const pem = (file: string): Buffer => fs.readFileSync(at(file));
/** The status of a request with the pair `stem`, or "refused". The server is not verified. */
const request = (port: number, stem: string, url: string, body?: string) =>
  new Promise<number | "refused">((resolve) => {
    const identity = { cert: pem(`${stem}.crt`), key: pem(`${stem}.key`) };
    const method = body === undefined ? "GET" : "POST";
    const options = { ...identity, method, rejectUnauthorized: false, agent: false };
    https
      .request(`https://127.0.0.1:${port}${url}`, options, (reply) => {
        resolve(reply.resume().statusCode!);
      })
      .on("error", () => resolve("refused"))
      .end(body);
  });

before(async () => {
  const members = [`a=${address(0)}`, `b=${address(1, "localhost")}`, `c=${address(2)}`];
  await utl("init", at(), ...members, `--backup-to=${top}/backups`, "--days=1");
  await Promise.all(["a", "b", "c"].map((name) => start(name)));
});

test("grant needs authentication, which locks out neither root nor the backup", async () => {
  assert.match(await as("admin", "grant app app/"), /First run: skeinctl auth enable/u);
  assert.equal(fs.existsSync(at("app")), false);
  assert.equal(await as("admin", "auth enable"), "Authentication Enabled\n");
  assert.equal(await as("admin", "put secret 1"), "OK\n");
  const args = ["backup", "--once", `--folder=${at("backup")}`, `--to=${top}/backups`];
  programs.set("backup", spawnServer(args));
  assert.equal((await programs.get("backup")!.exited).code, 0, programs.get("backup")!.stderr);
});

test("grant never hands out more than it was asked for", async () => {
  await as("admin", "user add old --no-password");
  await as("admin", "user grant-role old root");
  assert.match(await as("admin", "grant old old/"), /already has other roles/u);
  assert.match(await as("admin", "grant root x/"), /reserved/u);
  assert.match(await as("admin", "grant a x/"), /exists/u);
  await as("admin", "role add app");
  await as("admin", "role grant-permission app readwrite app/ --prefix");
  assert.match(await as("admin", "grant app app/ --read-only"), /has other permissions/u);
  assert.match(await as("admin", "grant app app/"), /^Wrote/u);
  assert.match(await as("app", "grant other x/"), /needs the admin folder/u);
  assert.match(await as("app", "get x --cert=other"), /has its own certificates/u);
  assert.deepEqual(fs.readdirSync(at()).sort(), ["a", "admin", "app", "b", "backup", "c"]);
});

test("a name is granted once, so that a leaked certificate never works again", async () => {
  assert.match(await as("admin", "grant leaked app/"), /^Wrote/u);
  fs.renameSync(at("leaked"), `${top}/leaked`);
  await as("admin", "user delete leaked");
  await as("admin", "role delete leaked");
  for (const access of ["app/", "--root"]) {
    assert.match(await as("admin", `grant leaked ${access}`), /already has a certificate/u);
  }
  assert.match(await as("../leaked", "get app/color"), /permission denied/u);
});

test("restore apply refuses the folder of another host", async () => {
  const config = `${top}/other.yml`;
  // This address is reserved for documentation, and is only tried with bind.
  fs.writeFileSync(config, `data-dir: ${top}/other\nexpected-host: 192.0.2.1\n`);
  let text = "";
  const world = { ...realWorld(), env: {}, err: (part: string) => void (text += part) };
  assert.equal(
    await runUtl(["restore", "apply", "file", `--config-file=${config}`], world, "0"),
    1,
  );
  assert.match(text, /is for the host 192\.0\.2\.1/u);
});

test("etcdctl and the client library use the prefix, and nothing else", async (t) => {
  const etcdctl = needOracle(t, "etcdctl");
  if (etcdctl === undefined) return;
  const real = (...args: string[]) =>
    exec(
      "bash",
      ["-c", '. "$1" && shift && exec "$@"', "bash", at("app/env.sh"), etcdctl, ...args],
      {
        env: cleanEnv(),
      },
    );
  assert.equal((await real("put", "app/color", "blue")).stdout, "OK\n");
  await assert.rejects(real("get", "secret"), /permission denied/u);
  await using client = Client.fromEnv({}, { ETCDCTL_FOLDER: at("app") });
  assert.equal(await client.kv.getText("app/color"), "blue");
  await assert.rejects(client.kv.getText("app0"), /permission denied/u);
  await assert.rejects(client.cluster.memberAdd(["https://127.0.0.1:1"]), /permission denied/u);
});

test("no certificate poses as a member or a client that it is not", async () => {
  const client = ports[0]!;
  const peer = ports[1]!;
  assert.equal(await request(peer, "b/tls/peer", "/members"), 200);
  assert.equal(await request(client, "app/client", "/version"), 200);
  for (const stem of ["app/client", "admin/client", "b/tls/server"]) {
    assert.equal(await request(peer, stem, "/members"), "refused", stem);
  }
  for (const stem of ["b/tls/server", "b/tls/peer"]) {
    assert.equal(await request(client, stem, "/version"), "refused", stem);
  }
  const range = JSON.stringify({ key: btoa("secret") });
  assert.equal(await request(client, "app/client", "/v3/kv/range", range), 400);
  for (const url of ["/v3beta/kv/range", "/v3alpha/kv/range"]) {
    assert.notEqual(await request(client, "app/client", url, range), 200, url);
  }
});

test("running members use renewed certificates, which OpenSSL accepts", async () => {
  await utl("renew", at());
  const socket = tls.connect({
    host: "127.0.0.1",
    port: ports[0]!,
    ca: pem("app/ca.crt"),
    cert: pem("app/client.crt"),
    key: pem("app/client.key"),
  });
  await once(socket, "secureConnect");
  const served = socket.getPeerX509Certificate()!.serialNumber;
  socket.destroy();
  assert.equal(served, new X509Certificate(pem("a/tls/server.crt")).serialNumber);
  const verify = (ca: string, purpose: string, file: string) =>
    exec("openssl", ["verify", "-x509_strict", "-purpose", purpose, "-CAfile", at(ca), at(file)]);
  await verify("a/tls/ca.crt", "sslserver", "a/tls/server.crt");
  await verify("a/tls/ca.crt", "sslclient", "app/client.crt");
  await verify("a/tls/peer-ca.crt", "sslserver", "b/tls/peer.crt");
  await verify("a/tls/peer-ca.crt", "sslclient", "b/tls/peer.crt");
  await assert.rejects(verify("a/tls/ca.crt", "sslserver", "app/client.crt"), /purpose/u);
});

test("provision refuses what would harm the cluster", async () => {
  const listed = await as("admin", "member list");
  assert.match(await provision(`d=${address(3)} --replace c`), /c is running/u);
  assert.match(await provision(`d=${address(3)} --replace x`), /has no member x/u);
  assert.match(await provision(`d=${address(2)}`), /the member c has the address/u);
  assert.match(await provision(`c=${address(3)}`), /the member c has this name/u);
  assert.match(await provision(`app=${address(3)}`), /no member's folder/u);
  assert.equal(await as("admin", "member list"), listed);
});

test("a replacement can be repeated after each of its steps", async () => {
  await stop("c");
  const line = `c=${address(3)} --replace c`;
  // This link makes the last step fail.
  const blocker = at("admin", `endpoints.${process.pid}.part`);
  fs.symlinkSync("nowhere", blocker);
  assert.match(await provision(line), /Removed the member.*repeat this command/su);
  const learner = /^(\w+), unstarted.*true$/mu.exec(await as("admin", "member list"))![1];
  // Without the learner, the cluster is as after an interruption between the two changes.
  await until(async () => (await as("admin", `member remove ${learner}`)).includes("removed from"));
  fs.symlinkSync("nowhere", blocker);
  assert.match(await provision(line), /repeat this command/u);
  assert.match(await provision(line), /^Added c as a learner/u);
  // As if the address had been mistyped. The learner has no name yet, so its id is needed.
  for (const replace of ["", " --replace c"]) {
    const corrected = await provision(`e=127.0.0.1:1:2${replace}`);
    assert.match(corrected, /has never started\. .* --replace [\da-f]{8,}/u);
    assert.doesNotMatch(corrected, /not complete/u);
  }
  assert.equal(fs.existsSync(at(".e..part")), false);
  const key = pem("c/tls/peer.key");
  assert.match(await provision(line), /^Added c as a learner/u);
  assert.deepEqual(pem("c/tls/peer.key"), key);
  await start("c");
  await until(async () => !(await as("admin", "member list")).includes("true"));
  assert.match(await provision(line), /c is running/u);
  assert.match(String(pem("app/endpoints")), new RegExp(`:${ports[6]}\n`, "u"));
  const endpoint = `--endpoints=127.0.0.1:${ports[6]}`;
  assert.equal(await as("app", `get app/color ${endpoint}`), "app/color\nblue\n");
});

test("--rejoin works next to skein.yml, whose member list is stale", async () => {
  await stop("a");
  fs.rmSync(at("a/data"), { recursive: true });
  await start("a", "--rejoin");
  assert.equal(await as("app", "get app/color"), "app/color\nblue\n");
});
