/**
 * Runs h2spec in strict mode against the client port of a server. Runs it twice, with different
 * flags: h2spec skips its case about the limit of streams unless the server announces a limit.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { freePort, ServerProcess } from "../../integration/server-process.ts";
import { oraclePath } from "../oracles/oracles.ts";

/** A path that answers requests that are not gRPC with a body, as h2spec needs DATA frames. */
const PATH = "/version";
/**
 * How long h2spec waits for an answer, in seconds. Its default of 2 is too short for a busy
 * machine.
 */
const ANSWER_LIMIT_S = 5;

/** The result of a run of h2spec. */
interface Verdict {
  readonly passed: number;
  readonly failed: number;
  readonly closingLine: string;
  readonly skipped: readonly string[];
  readonly failures: string;
}

/** Runs h2spec against a server with each set of flags. */
export async function run(_options: LongOptions): Promise<LongResult> {
  const program = oraclePath("h2spec");
  if (program === undefined) throw new Error("h2spec is not there: npm run oracles");
  let passed = 0;
  let failed = 0;
  let timedOut = 0;
  for (const flags of [[], ["--max-concurrent-streams=100"]]) {
    const verdict = await withServer(flags, (port) => check(program, port));
    console.log(`h2spec --strict ${PATH} (server flags: ${flags.join(" ") || "none"})`);
    console.log(`  ${verdict.closingLine}`);
    for (const title of verdict.skipped) console.log(`  skipped: ${title}`);
    if (verdict.failed > 0) console.log(verdict.failures);
    timedOut += verdict.failures.match(/Actual: Timeout/g)?.length ?? 0;
    passed += verdict.passed;
    failed += verdict.failed;
  }
  return { passed, failed, timedOut };
}

async function withServer<T>(
  flags: readonly string[],
  use: (port: number) => Promise<T>,
): Promise<T> {
  const dir = mkdtempSync(path.join(tmpdir(), "skein-h2spec-"));
  const server = await ServerProcess.start(path.join(dir, "data"), await freePort(), flags);
  try {
    return await use(server.port);
  } finally {
    await server.end("SIGTERM");
    rmSync(dir, { recursive: true, force: true });
  }
}

async function check(program: string, port: number): Promise<Verdict> {
  const args = ["-p", String(port), "-P", PATH, "--strict", "-o", String(ANSWER_LIMIT_S)];
  const titles = caseTitles(await output(program, [...args, "--dryrun"]));
  const text = await output(program, args);
  const closing = /(\d+) tests, (\d+) passed, (\d+) skipped, (\d+) failed/.exec(text);
  if (closing === null) throw new Error(`h2spec did not finish:\n${text.slice(-2000)}`);
  const reported = titles.filter((title) => !/[✔×]/u.test(lineOf(text, title)));
  const failuresAt = text.lastIndexOf("Failures:");
  return {
    passed: Number(closing[2]),
    failed: Number(closing[4]),
    closingLine: closing[0],
    skipped: Number(closing[3]) === 0 ? [] : reported,
    failures: failuresAt < 0 ? "" : text.slice(failuresAt),
  };
}

/** Returns the titles of all cases, such as `1: Sends a …`. */
function caseTitles(dryRun: string): string[] {
  return dryRun
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => /^\d+: /.test(line));
}

function lineOf(text: string, title: string): string {
  return text.split("\n").find((line) => line.includes(title)) ?? "";
}

function output(program: string, args: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
    let text = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (chunk: string) => {
        text += chunk;
      });
    }
    child.once("error", reject);
    child.once("close", () => resolve(text));
  });
}
