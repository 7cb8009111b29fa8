// Keeps the list of limits complete, and its tests real.
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { MetricsRegistry } from "../../src/base/metrics/registry.ts";
import { HANDSHAKE_LIMITS } from "../../src/platform/node/tls/failures.ts";
import { MemoryBudget } from "../../src/platform/sched/memory-budget.ts";
import { limitOf, WIRE_ERRORS } from "../../src/rpc/errors.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const read = (file: string): string => readFileSync(path.join(ROOT, file), "utf8");
const PAGE = read("docs/design/limits.md");
const MEMBER_FILES =
  "src/{x509,platform,wire,rpc,edge,service,replica,federation,shards,member}/**/*.ts";

/** The ways in which the code names a limit. Each captures the fixed beginning of the name. */
const NAMINGS = [
  /(?:enhanceYourCalm,|(?:logLimit|atLimit|\.reached|\.reachedAt)\()\s*"([^"]+)/gu,
  /"((?:skein|tls): too many [^";]+)/gu,
  /Code\.resourceExhausted,\s*(?:message:\s*)?["`]([^"`;($]+)/gu,
  /(?:text|message) =\s*["`]([^"`;($]+).*\n.*Code\.resourceExhausted/gu,
];

function captured(text: string, pattern: RegExp): string[] {
  return Array.from(text.matchAll(pattern), (match) => match[1]!.trim());
}

function assertListed(names: readonly string[]): void {
  assert.ok(names.length > 0, "the search finds nothing");
  const missing = names.filter((name) => !PAGE.includes(`\`${name}`));
  assert.deepEqual(missing, [], `add these to docs/design/limits.md: ${missing.join(", ")}`);
}

test("each limit that the code names is listed", () => {
  // The table of errors is not searched, because `limitOf` knows its limits.
  const source = globSync(MEMBER_FILES, { cwd: ROOT })
    .filter((file) => !/\.test\.ts$|testing|rpc.errors\.ts$/u.test(file))
    .map(read)
    .join("\n");
  for (const naming of NAMINGS) assertListed(captured(source, naming));
  assertListed(
    Object.values(WIRE_ERRORS).flatMap(({ code, message }) => limitOf(code, message) ?? []),
  );
  assertListed(HANDSHAKE_LIMITS);
});

test("each memory account is listed", () => {
  const metrics = new MetricsRegistry();
  new MemoryBudget().registerMetrics(metrics);
  assertListed(captured(metrics.expose(), /account="(\w+)"/gu).map((name) => `${name}\``));
});

test("each listed limit names a test that exists", () => {
  for (const row of captured(PAGE, /^\| (?!Limit \|)(.*)/gmu)) {
    const [, file, title] = /`(\S+\.test\.ts)`: "(.+)" \|$/u.exec(row) ?? assert.fail(row);
    assert.ok(read(file!).includes(title!), `${file} has no test "${title}"`);
  }
});
