// What the generated references share: the format of a flag, and the update of a page.
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";

const REFERENCE = path.join(import.meta.dirname, "..", "..", "docs", "reference");

/** A flag as the reference shows it. */
export interface ShownFlag {
  readonly name: string;
  readonly short?: string | undefined;
  /** True if the flag needs no value. */
  readonly isSwitch: boolean;
  /** The default, as a user would type it; `""` if there is none. */
  readonly fallback: string;
  /** Markdown. */
  readonly meaning: string;
}

/** A help text as Markdown, with the flags that it mentions in code style. */
export function markdownOf(help: string): string {
  return help
    .replaceAll("<", "&lt;")
    .replaceAll("*", "\\*")
    .replace(/(?<![\w`-])--[a-z][a-z\d-]*/g, "`$&`");
}

/** One list item. A switch that is off by default has no `=`, and `…` stands for no default. */
export function flagItem({ name, short, isSwitch, fallback, meaning }: ShownFlag): string {
  const value = isSwitch && fallback === "false" ? "" : `=${fallback || "…"}`;
  const alias = short === undefined ? "" : `\`-${short}\`, `;
  return `- ${alias}\`--${name}${value}\`: ${meaning}`;
}

/**
 * Replaces the text between the markers of `section` in a page of docs/reference. With `--check`,
 * it writes nothing, and sets the exit code if the page is out of date.
 */
export function updatePage(page: string, section: string, blocks: readonly string[]): void {
  const script = `scripts/generate/${path.basename(process.argv[1]!)}`;
  const start = `<!-- ${section}: written by ${script} -->`;
  const file = path.join(REFERENCE, page);
  const text = readFileSync(file, "utf8");
  const from = text.indexOf(start);
  const to = text.indexOf(`<!-- end of ${section} -->`);
  if (from < 0 || to < 0) throw new Error(`docs/reference/${page} has lost its markers`);
  const wanted = [text.slice(0, from) + start, ...blocks, text.slice(to)].join("\n\n");
  if (!process.argv.includes("--check")) writeFileSync(file, wanted);
  else if (wanted !== text) {
    console.error(`docs/reference/${page} is out of date: run node ${script}`);
    process.exitCode = 1;
  }
}
