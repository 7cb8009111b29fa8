import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { needs } from "../../../base/testing/needs.ts";
import { toByteString } from "../../../base/text.ts";
import { wrongHostProblem } from "../../server/expected-host.ts";
import { interpret } from "../../server/flags/interpret.ts";
import { SURROUNDINGS } from "../../server/flags/surroundings.ts";
import { realWorld } from "../program.ts";
import { runUtl } from "../run.ts";
import { replaceFiles, writeFolder } from "./files.ts";

const DAY_MS = 86_400_000;

/** A path that does not exist yet. */
function newPath(t: TestContext): string {
  const dir = fs.mkdtempSync(path.join(tmpdir(), "skein-test-"));
  t.after(() => fs.rmSync(dir, { recursive: true }));
  return path.join(dir, "生产 cluster");
}

/** The output of skeinutl, which begins with `Error` if it fails. */
async function utl(...args: string[]): Promise<string> {
  let text = "";
  const print = (more: string): void => void (text += more);
  const world = { ...realWorld(), env: {}, out: print, err: print };
  const code = await runUtl(args.map(toByteString), world, "0");
  assert.equal(code !== 0, text.startsWith("Error"), text);
  return text;
}

function filesIn(dir: string): Map<string, string> {
  const entries = fs.readdirSync(dir, { recursive: true, withFileTypes: true });
  const files = entries.filter((each) => each.isFile());
  const paths = files.map(({ parentPath, name }) => path.join(parentPath, name));
  return new Map(paths.map((file) => [file, fs.readFileSync(file, "utf8")]));
}

function certificate(...names: string[]): X509Certificate {
  return new X509Certificate(fs.readFileSync(path.join(...names)));
}

function daysLeft({ validToDate }: X509Certificate): number {
  return Math.round((validToDate.getTime() - Date.now()) / DAY_MS);
}

function settingsOf(file: string, flags: string[] = [], env = {}) {
  const outcome = interpret(["--config-file", file, ...flags], { ...SURROUNDINGS, env });
  assert.ok(outcome.kind === "run", JSON.stringify(outcome));
  return outcome;
}

test("a member's folder works from any place, also after an editor on Windows", async (t) => {
  const dir = newPath(t);
  await utl("init", dir, "no=[FD00:0::1]:4000", "1e3=DB.example.com:4000:5000");
  const moved = `${dir} moved`;
  fs.renameSync(path.join(dir, "no"), moved);
  const file = path.join(moved, "skein.yml");
  fs.writeFileSync(file, `\uFEFF${fs.readFileSync(file, "utf8").replaceAll("\n", "\r\n")}`);
  const { config, notes, expectedHost } = settingsOf(path.relative(".", file));
  assert.equal(config.name, "no");
  assert.equal(expectedHost, "fd00::1");
  assert.equal(path.resolve(config.dataDir), path.join(moved, "data"));
  assert.equal(config.peerTls.trustedCaFile, path.join(moved, "tls", "peer-ca.crt"));
  assert.equal(config.clientTls.clientCertAuth, true);
  assert.deepEqual(config.initialCluster, [
    { name: "no", peerUrls: ["https://[fd00::1]:4001"] },
    { name: "1e3", peerUrls: ["https://db.example.com:5000"] },
  ]);
  assert.deepEqual(
    notes.filter(({ level }) => level === "warn"),
    [],
  );
  assert.equal(certificate(moved, "tls/server.crt").checkIP("fd00::1"), "fd00::1");
  const named = settingsOf(path.join(dir, "1e3/skein.yml"), ["--max-learners=3"]).config;
  assert.equal(named.listenPeerUrls[0]!.text, "https://0.0.0.0:5000");
  assert.equal(named.initialClusterToken, config.initialClusterToken);
  assert.equal(named.maxLearners, 3);
  assert.equal(certificate(dir, "1e3/tls/peer.crt").subjectAltName, "DNS:db.example.com");
});

test("another configuration file keeps its meaning, but takes --rejoin", (t) => {
  const file = newPath(t);
  fs.writeFileSync(file, "name: a\ndata-dir: here\n");
  const { config } = settingsOf(file, ["--name=b", "--force-new-cluster"]);
  assert.equal(path.resolve(config.dataDir), path.resolve("here"));
  assert.partialDeepStrictEqual(config, { name: "a", forceNewCluster: false, rejoin: false });
  assert.equal(settingsOf(file, ["--rejoin"]).config.rejoin, true);
  assert.equal(settingsOf(file, [], { ETCD_REJOIN: "true" }).config.rejoin, true);
});

test("each key is private, and in one folder only", needs("POSIX file modes"), async (t) => {
  const dir = newPath(t);
  await utl("init", dir, "a=10.0.0.1", "b=10.0.0.2", "--backup-to=/srv/备份 1");
  const keys = [...filesIn(dir)].filter(([, text]) => text.includes("PRIVATE KEY"));
  assert.equal(keys.length, 8);
  assert.equal(new Set(keys.map(([, text]) => text)).size, 8);
  for (const [file] of keys) assert.equal(fs.statSync(file).mode & 0o077, 0, file);
  assert.equal(daysLeft(certificate(dir, "a/tls/peer.crt")), 1826);
  assert.equal(daysLeft(certificate(dir, "a/tls/ca.crt")), 3653);
  const unit = fs.readFileSync(path.join(dir, "a/skein.service"), "utf8");
  assert.deepEqual(unit.match(/^Environment=ETCD_.*/gmu), [
    "Environment=ETCD_CONFIG_FILE=/etc/skein/skein.yml",
  ]);
  assert.match(unit, /^CacheDirectory=skein$/mu);
  const backup = fs.readFileSync(path.join(dir, "backup/skein-backup.service"), "utf8");
  assert.match(backup, /^ReadWritePaths="\/srv\/备份 1"$/mu);
});

test("init names the cause of bad input, and writes nothing", async (t) => {
  const dir = newPath(t);
  const cases: [string, RegExp][] = [
    ["Admin=h", /reserved/u],
    ["../x=h", /not a valid name/u],
    ["10.0.0.1", /not a name with an address/u],
    ["a=10.0.0.256", /no valid IP address/u],
    ["a=10.0.1", /no valid IP address/u],
    ["a=fd00::1", /a=\[fd00::1\]/u],
    ["a=https://h:2380", /no valid IP address/u],
    ["a=h,b=i", /no valid IP address/u],
    ['a=h"\nx:1', /no valid IP address/u],
    ["a=0.0.0.0", /nobody can dial/u],
    ["a=h:65535", /two different ports/u],
    ["a=h A=i", /two members have the name a/u],
    ["a=h b=H:2380", /two members have the address h:2380/u],
    ["a=10.0.0.1 b=127.0.0.1", /cannot reach each other/u],
    ["a=10.0.0.1 b=[fd00::1]", /cannot reach each other/u],
    ["a=h --backup-to=backups", /absolute path/u],
    ["a=h --backup-to=/b\nUser=root", /absolute path/u],
    ["a=h --ca-days=0", /at least 1/u],
  ];
  for (const [args, cause] of cases) {
    assert.match(await utl("init", dir, ...args.split(" ")), cause);
    assert.equal(fs.existsSync(dir), false, args);
  }
  assert.match(await utl("init", `${dir}=h`, "b=i"), /name a new folder first/u);
  await utl("init", dir, "a=h");
  const before = filesIn(dir);
  assert.match(await utl("init", dir, "b=i"), /is not empty/u);
  assert.deepEqual(filesIn(dir), before);
});

test("renew gives a member's certificates a new address, and keeps their keys", async (t) => {
  const dir = newPath(t);
  await utl("init", dir, "a=10.0.0.1");
  fs.cpSync(path.join(dir, "admin/client.crt"), path.join(dir, "app/client.crt"));
  const before = filesIn(dir);
  assert.match(await utl("renew", dir, "a=0.0.0.0"), /nobody can dial/u);
  assert.match(await utl("renew", dir, "a=10.0.0.2:3379"), /certificates have no ports/u);
  assert.match(await utl("renew", dir, "app=10.0.0.2"), /no certificates of a member/u);
  assert.deepEqual(filesIn(dir), before);
  const names = ["server", "peer"];
  const old = names.map((name) => certificate(dir, `a/tls/${name}.crt`));
  await utl("renew", dir, "a=db.example.com");
  for (const [at, name] of names.entries()) {
    const renewed = certificate(dir, `a/tls/${name}.crt`);
    assert.equal(renewed.subjectAltName, "DNS:db.example.com");
    assert.deepEqual(renewed.keyUsage, old[at]!.keyUsage);
    assert.ok(renewed.publicKey.equals(old[at]!.publicKey));
  }
});

test("renew changes only certificates, and nothing if one of them is foreign", async (t) => {
  const dir = newPath(t);
  await utl("init", dir, "a=h", "b=i", "--days=2", "--ca-days=100");
  const before = filesIn(dir);
  const changed = (): string[] =>
    [...filesIn(dir)]
      .filter(([file, text]) => before.get(file) !== text)
      .map(([file]) => path.basename(file))
      .sort();
  await utl("renew", dir, "a", "--days=50");
  assert.deepEqual(changed(), ["peer.crt", "server.crt"]);
  assert.equal(daysLeft(certificate(dir, "a/tls/peer.crt")), 50);
  assert.match(await utl("renew", path.join(dir, "admin")), /when its CA expires/u);
  assert.deepEqual(changed(), ["client.crt", "peer.crt", "peer.crt", "server.crt", "server.crt"]);
  assert.equal(daysLeft(certificate(dir, "admin/client.crt")), 100);
  assert.match(await utl("renew", dir, "c"), /has no certificates/u);

  fs.copyFileSync(path.join(dir, "b/tls/server.crt"), path.join(dir, "b/tls/peer.crt"));
  const renewed = filesIn(dir);
  assert.match(await utl("renew", dir), /peer.crt: another CA has signed it/u);
  assert.deepEqual(filesIn(dir), renewed);
  fs.copyFileSync(path.join(dir, "admin/ca.key"), path.join(dir, "admin/peer-ca.key"));
  assert.match(await utl("renew", dir), /peer-ca.key: the key does not fit/u);
  fs.rmSync(path.join(dir, "admin/ca.key"));
  assert.match(await utl("renew", dir), /ca.key: ENOENT.*needs the admin folder/u);
});

test("a write that fails leaves no folder, and replaces no file", (t) => {
  const dir = newPath(t);
  const unwritable = "x".repeat(300);
  assert.throws(() => writeFolder(dir, { first: "1", [unwritable]: "2" }), /write/u);
  assert.equal(fs.existsSync(dir), false);
  writeFolder(dir, { first: "1" });
  const before = filesIn(dir);
  const files = { [path.join(dir, "first")]: "2", [path.join(dir, "absent/second")]: "2" };
  assert.throws(() => replaceFiles(files), /write/u);
  assert.deepEqual(filesIn(dir), before);
});

test("a member's folder is refused on another host", async () => {
  assert.equal(await wrongHostProblem("localhost"), null);
  // The check only binds this documentation address, and sends nothing.
  assert.match((await wrongHostProblem("192.0.2.1"))!, /for the host 192.0.2.1, but this machine/u);
});
