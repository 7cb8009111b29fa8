/**
 * Warns of translations whose English page has changed. That fails only with `--release`, so that
 * a contributor need not know Chinese. `--record PAGE...` marks translations as up to date.
 * A translation's link to an English page that has a translation always fails.
 */
import { createHash } from "node:crypto";
import { existsSync, globSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";

const STAMP = /\n<!-- translated from \w+ -->\n/;
/** The index and the home page of each language are written separately. */
const TRANSLATIONS = ["*.zh-CN.md", "docs/zh/*/*.md", "docs/zh/!(README|index).md"];
const LINKED_PAGE = /(?<=\]\()[\w./-]+\.md/g;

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
  return globSync(TRANSLATIONS, { cwd: root }).map((page) => ({
    page,
    isStale: !readFileSync(path.join(root, page), "utf8").includes(stampOf(root, page).trim()),
  }));
}

/** The links of `page` that lead to an English page with a translation, other than its original. */
function linksPastTranslations(root: string, page: string): string[] {
  const links = readFileSync(path.join(root, page), "utf8").match(LINKED_PAGE) ?? [];
  return links.filter((link) => {
    const target = path.join(page, "..", link);
    if (target === originalOf(page) || !target.startsWith("docs")) return false;
    return existsSync(path.join(root, "docs/zh", path.relative("docs", target)));
  });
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
  const pages = translations(root);
  const stale = pages.filter(({ isStale }) => isStale);
  for (const { page } of stale) {
    print(
      `${values.release ? "error" : "warning"}: ${originalOf(page)} has changed. Update its ` +
        `translation, and run: node scripts/check/translations.ts --record ${page}`,
    );
  }
  const wrongLinks = pages.flatMap(({ page }) =>
    linksPastTranslations(root, page).map((link) => `${page} links to ${link}`),
  );
  for (const each of wrongLinks) print(`error: ${each}. Link to its translation in docs/zh.`);
  if (wrongLinks.length > 0) return 1;
  return values.release && stale.length > 0 ? 1 : 0;
}

if (import.meta.main) {
  const root = path.join(import.meta.dirname, "..", "..");
  process.exitCode = checkTranslations(root, process.argv.slice(2), console.log);
}
