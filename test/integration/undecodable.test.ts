// Node replaces bytes of arguments and variables that are not UTF-8. No program may then go on with
// another path, token or password than it was given.

import assert from "node:assert/strict";
import { mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { latin1, latin1Text, utf8 } from "../../src/base/testing/bytes.ts";
import { BROKEN_WORDS } from "../../src/base/testing/hard-text.ts";
import { needs } from "../../src/base/testing/needs.ts";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { startRaw } from "../compat/raw-bytes.ts";
import { ROOT, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

const OPTIONS = { ...needs("/proc", "Linux's tools"), timeout: 600_000 };
const GBK = BROKEN_WORDS[0];
const bytesOf = (text: string): string => latin1Text(utf8(text));
const program = (name: string): string[] =>
  [process.execPath, path.join(ROOT, `src/cli/${name}/main.ts`)].map(bytesOf);

/** Runs a program in `dir`, and returns its output. One that serves by mistake is ended. */
async function outputOf(dir: string, ...words: string[]): Promise<string> {
  const running = startRaw(["env", "-C", dir, "sh", "-c", 'exec "$@" 2>&1', "sh", ...words]);
  await running.until((out) => /serv(e client|ing)/.test(out)).then(running.kill, () => {});
  const { code, out } = await running.end();
  return `${out}exit ${code}`;
}

test("a server refuses a path or a token that is not UTF-8, and creates nothing", OPTIONS, () =>
  withTempDir(async (dir) => {
    const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
    const urls = {
      "listen-client-urls": client,
      "advertise-client-urls": client,
      "listen-peer-urls": peer,
    };
    const server = [
      ...program("server"),
      ...Object.entries(urls).map((each) => `--${each.join("=")}`),
    ];
    const yaml = Object.entries({ ...urls, "data-dir": GBK }).map((each) => each.join(": "));
    writeFileSync(path.join(dir, "etcd.yml"), latin1(yaml.join("\n")));
    const inside = Buffer.from(latin1(`${bytesOf(dir)}/${GBK}`));
    mkdirSync(inside);
    symlinkSync(inside, path.join(dir, "link"));
    for (const [what, words] of [
      ["--data-dir", [...server, `--data-dir=${GBK}`]],
      ["--data-dir", ["env", `ETCD_DATA_DIR=${GBK}`, ...server]],
      ["--data-dir", [...program("server"), "--config-file=etcd.yml"]],
      ["--initial-cluster-token", [...server, `--initial-cluster-token=${GBK}`]],
      ["the path of the working directory", ["env", "-C", "link", ...server]],
    ] as const) {
      const output = await outputOf(bytesOf(dir), ...words);
      assert.match(output, new RegExp(`${what} is not valid UTF-8[^]*exit 1$`));
    }
    assert.equal(readdirSync(dir).length, 3);
    assert.deepEqual(readdirSync(inside), []);
  }),
);

test("the tools refuse such paths and passwords, and accept those in UTF-8", OPTIONS, (t) =>
  withTempDir(async (dir) => {
    const member = await startServer(skeinProgram(), ["--unsafe-no-fsync"]);
    t.after(() => member.kill());
    const endpoints = `--endpoints=${member.endpoint}`;
    const ctl = [...program("ctl"), endpoints, "--dial-timeout=120s", "--command-timeout=120s"];
    const restore = [...program("utl"), "snapshot", "restore"];
    const listen = `--listen=127.0.0.1:${(await freePorts(1))[0]}`;
    const proxy = [...program("server"), "metad", "--prefix=/m", endpoints, listen];
    const run = (...words: string[]): Promise<string> => outputOf(bytesOf(dir), ...words);
    const good = bytesOf("你好\ufffd");
    assert.match(await run(...ctl, "snapshot", "save", good), /exit 0$/);
    assert.match(await run(...restore, good, `--data-dir=${good}.etcd`), /exit 0$/);
    writeFileSync(path.join(dir, "password"), latin1(GBK));
    for (const words of [
      [...ctl, "snapshot", "save", GBK],
      [...ctl, "migrate", "plan", "--", "etcd", `--data-dir=${GBK}`],
      ["env", `ETCD_INITIAL_CLUSTER_TOKEN=${GBK}`, ...ctl, "migrate", "plan", "--", "etcd"],
      [...restore, good, `--data-dir=${GBK}`],
      [...restore, good, `--initial-cluster-token=${GBK}`],
      [...proxy, `--user=u:${GBK}`],
      ["env", `ETCDCTL_USER=u:${GBK}`, ...proxy],
      [...proxy, "--user=u", "--password-file=password"],
    ]) {
      assert.match(await run(...words), /is not valid UTF-8[^]*exit [1-9]\d*$/, words.join(" "));
    }
    const inside = Buffer.from(latin1(`${bytesOf(dir)}/${GBK}`));
    mkdirSync(inside);
    assert.match(await run("env", "-C", GBK, ...ctl, "snapshot", "save", "db"), /exit 0$/);
    assert.match(await run("env", "-C", GBK, ...restore, "db"), /exit 0$/);
    assert.deepEqual(readdirSync(inside).sort(), ["db", "default.etcd"]);
    rmSync(inside, { recursive: true });
    assert.deepEqual(readdirSync(dir).sort(), ["password", "你好\ufffd", "你好\ufffd.etcd"]);
  }),
);
