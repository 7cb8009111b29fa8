/** The commands of the compose file, with a directory for each volume. */
import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { on, once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { parse } from "yaml";
import { ROOT } from "../integration/program.ts";

interface Service {
  readonly command?: string[];
  readonly entrypoint?: string[];
  readonly environment: Record<string, string>;
}

const ADDRESSES: Record<string, string> = { a: "127.0.1.1", b: "127.0.1.2", c: "127.0.1.3" };
const execute = promisify(execFile);

/** The arguments of `spawn` for a service. */
function commandOf(name: string, ...flags: string[]) {
  const text = readFileSync(path.join(ROOT, "deploy/compose.yaml"), "utf8")
    .replaceAll("$$", "$")
    .replaceAll("0.0.0.0", ADDRESSES[name] ?? "")
    .replaceAll("/var/lib/skein-backup", "backups");
  const { services } = parse(text, { merge: true }) as { services: Record<string, Service> };
  const { entrypoint = [], command = [], environment } = services[name]!;
  const [program, ...args] = [...entrypoint, ...command, ...flags];
  const cwd = name in ADDRESSES ? name : ".";
  mkdirSync(cwd, { recursive: true });
  return [program!, args, { cwd, env: { ...process.env, ...environment } }] as const;
}

/** Backs up the compose cluster, loses one volume, and restores all members. */
export async function restoreCompose(): Promise<void> {
  writeFileSync(
    "hosts",
    Object.entries(ADDRESSES)
      .map(([name, ip]) => `${ip} ${name}\n`)
      .join(""),
  );
  execFileSync("mount", ["--bind", "hosts", "/etc/hosts"]);
  const up = () => Object.keys(ADDRESSES).map((name) => spawn(...commandOf(name)));
  const skeinctl = (...args: string[]) =>
    execute("skeinctl", ["--endpoints=c:2379", "--command-timeout=60s", ...args]);
  const members = up();
  await skeinctl("put", "key", "kept");
  const backup = spawn(...commandOf("backup"));
  for await (const chunk of on(backup.stderr, "data"))
    if (String(chunk).includes("stored a snapshot")) break;
  await assert.rejects(execute(...commandOf("restore")), /Stop all first/);
  for (const child of [backup, ...members]) if (child.kill("SIGKILL")) await once(child, "exit");

  rmSync("c/c.etcd", { recursive: true });
  await assert.rejects(execute(...commandOf("restore", "--to-revision=999")), /no backup has/);
  assert.deepEqual(readdirSync("a"), ["a.etcd"]);
  await execute(...commandOf("restore"));
  assert.match(readdirSync("a").join(), /^a.etcd,before-\d+$/);
  up();
  assert.equal((await skeinctl("get", "key")).stdout, "key\nkept\n");
}
