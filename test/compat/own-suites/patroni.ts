/**
 * Patroni's behave suite, unmodified, with `etcd3` as its store. It starts and freezes the program
 * `etcd` itself and uses fixed ports, so each server gets its own namespaces with only loopback.
 */
import { globSync, mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { cached, DEBIAN_RELEASE, debianMirrors, execute } from "../../hosts/machines/cache.ts";
import { runInNamespaces } from "../../namespaces.ts";
import { install, PACKAGES } from "../programs/install.ts";
import { needProgram, SKEIN } from "../utl/tools.ts";
import { compareWithEtcd, type Outcomes, type Server } from "./control.ts";

const HANG_MS = 60 * 60_000;

/** The parts of behave's JSON report that we read. */
type Report = { name: string; elements?: { type: string; name: string; status: string }[] }[];

/** Downloads Debian's copy of Patroni's sources. The archives on PyPI lack the suite. */
function sources(): Promise<string> {
  return cached("patroni.tar.gz", DEBIAN_RELEASE, (target, scratch) => {
    const [mirror] = debianMirrors();
    if (mirror === undefined) throw new Error("Patroni's suite needs Debian's apt");
    const list = `${scratch}.list`;
    writeFileSync(list, `deb-src ${mirror} ${DEBIAN_RELEASE} main\n`);
    const settings = [
      `Dir::Etc::SourceList=${list}`,
      "Dir::Etc::SourceParts=-",
      `Dir::State::Lists=${scratch}`,
      `Dir::Cache=${scratch}`,
    ];
    const apt = ["apt-get", ...settings.map((setting) => `--option=${setting}`)];
    execute([...apt, "update"]);
    execute([...apt, "source", "--download-only", "patroni"], { cwd: scratch });
    renameSync(globSync(`${scratch}/*.orig.tar.gz`)[0]!, target);
  });
}

/** Writes the program `etcd` into `dir`. It drops `--enable-v2`, which etcd 3.7 also refuses. */
function writeServer(dir: string, server: Server): void {
  const command =
    server === "etcd" ? [needProgram("etcd", "3.7")] : [SKEIN.command, ...SKEIN.prefix];
  const script = `#!/bin/sh\nshift\nexec ${command.map((word) => `'${word}'`).join(" ")} "$@"\n`;
  mkdirSync(dir);
  writeFileSync(path.join(dir, "etcd"), script, { mode: 0o755 });
}

async function runOn(
  server: Server,
  archive: string,
  bin: string,
  only: string,
): Promise<Outcomes> {
  const dir = mkdtempSync(path.join(tmpdir(), `skein-patroni-${server}-`));
  execute(["tar", "--extract", "--no-same-owner", "--strip-components=1", "-f", archive], {
    cwd: dir,
  });
  writeServer(path.join(dir, "bin"), server);
  const env = {
    PATH: `${dir}/bin:${bin}:${process.env["PATH"]}`,
    HOME: dir,
    TMPDIR: dir,
    DCS: "etcd3",
    // With this, the suite waits five times as long, as in Patroni's own CI.
    BUILD_NUMBER: "1",
  };
  // PostgreSQL refuses to run as root. What a killed one leaves in /dev/shm goes with the mount.
  const prepare = ["sh", "-ec", 'mount -t tmpfs tmpfs /dev/shm; exec "$@" >behave.log 2>&1', "sh"];
  const user = ["unshare", "--map-user=nobody", "--ipc"];
  const behave = [
    "python",
    "-m",
    "behave",
    `--include=${only}`,
    "--format=json",
    "--outfile=report",
  ];
  const options = { cwd: dir, env, timeout: HANG_MS };
  const isGreen = await runInNamespaces(
    [...prepare, ...user, ...behave, "--format=plain"],
    options,
  );
  if (!isGreen) console.log(`the logs of ${server} are in ${dir}`);
  const report = JSON.parse(readFileSync(path.join(dir, "report"), "utf8")) as Report;
  if (isGreen) rmSync(dir, { recursive: true });
  const outcomes = new Map<string, boolean>();
  for (const feature of report) {
    for (const [at, { type, name, status }] of (feature.elements ?? []).entries()) {
      if (type !== "scenario" || status === "skipped") continue;
      outcomes.set(`${feature.name}, ${at + 1}: ${name}`, status === "passed");
    }
  }
  return outcomes;
}

/** `--only REGEX` selects feature files by name. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string", default: "." } } as const;
  const { only } = parseArgs({ args: [...args], options }).values;
  const archive = await sources();
  const bin = install(PACKAGES.python);
  return compareWithEtcd((server) => runOn(server, archive, bin, only));
}
