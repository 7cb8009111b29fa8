/**
 * Warns of translations whose English page has changed. That fails only with `--release`, so that
 * a contributor need not know Chinese. `--record PAGE...` marks translations as up to date.
 */
import { createHash } from "node:crypto";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";

const STAMP = /\n<!-- translated from \w+ -->\n/;

/** The English page of a translation. Both are paths from the root. */
export function originalOf(page: string): string {
  return page.replace(/\.zh-CN|zh[/\\]/, "");
}

/** The line that names the present English text. Wrapping its lines differently is no change. */
function stampOf(root: string, page: string): string {
  const words = readFileSync(path.join(root, originalOf(page)), "utf8").replaceAll(/\s+/g, " ");
  const digest = createHash("sha256").update(words).digest("hex").slice(0, 12);
  return `\n<!-- translated from ${digest} -->\n`;
}

/** All translations in the clone at `root`. One that was never recorded counts as stale. */
export function translations(root: string): { page: string; isStale: boolean }[] {
  return globSync(["*.zh-CN.md", "docs/zh/*/*.md"], { cwd: root }).map((page) => ({
    page,
    isStale: !readFileSync(path.join(root, page), "utf8").includes(stampOf(root, page).trim()),
  }));
}

/** Runs the command for the clone at `root`, and returns its exit code. */
export function checkTranslations(
  root: string,
  args: string[],
  print: (line: string) => void,
): number {
  const options = { release: { type: "boolean" }, record: { type: "boolean" } } as const;
  const { values, positionals } = parseArgs({ args, options, allowPositionals: true });
  for (const page of values.record ? positionals : []) {
    const file = path.join(root, page);
    writeFileSync(file, readFileSync(file, "utf8").replace(STAMP, "") + stampOf(root, page));
  }
  const stale = translations(root).filter(({ isStale }) => isStale);
  for (const { page } of stale) {
    print(
      `${values.release ? "error" : "warning"}: ${originalOf(page)} has changed. Update its ` +
        `translation, and run: node scripts/check/translations.ts --record ${page}`,
    );
  }
  return values.release && stale.length > 0 ? 1 : 0;
}

if (import.meta.main) {
  const root = path.join(import.meta.dirname, "..", "..");
  process.exitCode = checkTranslations(root, process.argv.slice(2), console.log);
}
