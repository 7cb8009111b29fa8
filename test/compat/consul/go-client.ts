// The tests of Consul's Go client. The tests are unchanged; only their wait for a server is edited.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { cleanEnv, Program, withTempDir } from "../../integration/program.ts";
import { oracleCacheDir } from "../oracles/oracles.ts";
import { EXPECTED_FAILURES, NEEDS_NEWER_SERVER } from "./go-failures.ts";
import { consulPath } from "./servers.ts";

const VERSION = "v1.34.5";
const FILES = ["kv", "txn", "session", "lock", "semaphore", "catalog", "health", "agent", "status"];
/** The tests mostly wait. Each has a process of its own, because a failing one may panic. */
const JOBS = 4;
const SHIM = `#!/bin/sh
[ "$1" = version ] && exec echo '{"Version":"1.7.3"}'
exec "${process.execPath}" "${import.meta.dirname}/go-shim.ts" "$@"
`;

/** Returns the directory with the sources and the program `api.test`. */
function build(): string {
  const dir = path.join(oracleCacheDir(), `consul-api-${VERSION}`);
  if (existsSync(path.join(dir, "api.test"))) return dir;
  const module = execFileSync("go", [
    "mod",
    "download",
    "-json",
    `github.com/hashicorp/consul/api@${VERSION}`,
  ]);
  rmSync(dir, { recursive: true, force: true });
  cpSync(JSON.parse(module.toString()).Dir, dir, { recursive: true });
  execFileSync("chmod", ["-R", "u+w", dir]);
  execFileSync("go", ["mod", "vendor"], { cwd: dir });
  const edit = (file: string, from: string, to: string): void => {
    const text = readFileSync(path.join(dir, file), "utf8");
    assert.ok(text.includes(from), `${file} lacks ${from}`);
    writeFileSync(path.join(dir, file), text.replace(from, to));
  };
  const helper = "vendor/github.com/hashicorp/consul/sdk/testutil/server.go";
  edit("api_test.go", "server.WaitForActiveCARoot(t)", "");
  edit(helper, "Add(timer.Timeout)", "Add(time.Minute)");
  edit(helper, "failed = false", "return nil");
  execFileSync("go", ["test", "-c", "-vet=off", "-o", "api.test"], { cwd: dir });
  return dir;
}

/** `--only REGEX` selects tests. `--consul` confirms that Consul fails `NEEDS_NEWER_SERVER` too. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string", default: "" }, consul: { type: "boolean" } } as const;
  const { only, consul } = parseArgs({ args: [...args], options }).values;
  const dir = build();
  const all = FILES.flatMap((file) =>
    readFileSync(path.join(dir, `${file}_test.go`), "utf8").match(/(?<=^func Test)\w+/gm)!,
  );
  const names = (consul ? NEEDS_NEWER_SERVER : all)
    .filter((name) => new RegExp(only).test(name))
    .values();
  const listed = [...NEEDS_NEWER_SERVER, ...Object.values(EXPECTED_FAILURES).flat()];
  const result = { passed: 0, failed: 0, uncounted: 0 };
  await using member = await testMember();
  await withTempDir(async (bin) => {
    writeFileSync(path.join(bin, "consul"), SHIM, { mode: 0o755 });
    const env = cleanEnv({
      PATH: `${bin}:${process.env["PATH"]}`,
      TMPDIR: bin,
      SHIM_ENDPOINT: member.endpoints[0],
      SHIM_ORACLE: consul ? consulPath() : "",
    });
    const work = async (): Promise<void> => {
      for (const name of names) {
        const test = new Program(
          ["./api.test", `-test.run=^Test${name}$`, "-test.timeout=90s"],
          env,
          dir,
        );
        const hasPassed = (await test.exited).code === 0;
        test.kill("SIGKILL");
        const isExpected = hasPassed !== listed.includes(name);
        result[!isExpected ? "failed" : hasPassed || consul ? "passed" : "uncounted"] += 1;
        const output = test.stdout.replace(/^.*(server\.go:|"level"|\[INFO\]).*\n/gm, "");
        if (!isExpected)
          console.log(`FAIL ${name}: ${hasPassed ? "passes, but is listed" : output}`);
      }
    };
    await Promise.all(Array.from({ length: JOBS }, work));
  });
  return result;
}
