/**
 * `node scripts/generate/docs-flags.ts [--check]`: writes the table of flags in
 * docs/reference/server.md from the server's own table, or checks that it is up to date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { FlagSpec } from "../../src/cli/server/flag-table/flag-spec.ts";
import { SECTIONS } from "../../src/cli/server/flag-table/flag-spec.ts";
import { FLAGS, OLD_FLAGS } from "../../src/cli/server/flag-table/flag-table.ts";
import type { Fate } from "../../src/cli/server/flag-table/old-flags.ts";

const page = path.join(import.meta.dirname, "..", "..", "docs", "reference", "server.md");
const START = "<!-- flags: written by scripts/generate/docs-flags.ts -->";
const END = "<!-- end of flags -->";

/** How the configuration file differs, or "" if its key is the flag's name. */
function fileNote({ name, fileKey }: FlagSpec): string {
  if (fileKey === null) return "Not in the YAML file.";
  return fileKey.join(".") === name ? "" : `In the YAML file: \`${fileKey.join(".")}\`.`;
}

/** Two columns, so that the table fits a narrow page. */
function row(flag: FlagSpec): string {
  const sentences = [
    flag.status === "ignored" ? "**No effect.**" : "",
    flag.doc.replaceAll("|", "\\|").replaceAll("<", "&lt;"),
    flag.defaultText === "" ? "" : `Default: \`${flag.defaultText}\`.`,
    fileNote(flag),
  ];
  return `| \`--${flag.name}\` | ${sentences.filter(Boolean).join(" ")} |`;
}

function fateText(fate: Fate): string {
  switch (fate.kind) {
    case "renamed":
      return `Read as \`--${fate.to}\`.`;
    case "fallback": {
      const value = fate.value === undefined ? "" : `=${fate.value}`;
      return `Read as \`--${fate.to}${value}\`, unless that flag is given too.`;
    }
    case "gate":
      return `Sets the feature gate \`${fate.gate}\`.`;
    case "ignored":
      return `**No effect.** ${fate.reason}`;
    case "refused":
      return `**Refused**, unless it is off. ${fate.remedy}`;
  }
}

function oldFlagTable(): string {
  const rows = OLD_FLAGS.map(({ name, fate }) => `| \`--${name}\` | ${fateText(fate)} |`);
  return `### Removed from etcd\n\n| flag | what Skein does |\n|---|---|\n${rows.join("\n")}\n`;
}

/** The tables of all sections. */
export function flagTables(): string {
  const tables = SECTIONS.map((name) => {
    const rows = FLAGS.filter((flag) => flag.section === name).map(row);
    const head = "| flag | what it does |\n|---|---|";
    return `### ${name}\n\n${head}\n${rows.join("\n")}\n`;
  });
  return `${START}\n\n${[...tables, oldFlagTable()].join("\n")}\n${END}`;
}

const text = readFileSync(page, "utf8");
const from = text.indexOf(START);
const to = text.indexOf(END);
if (from < 0 || to < 0) throw new Error(`${page} has lost its markers`);
const wanted = text.slice(0, from) + flagTables() + text.slice(to + END.length);
if (process.argv.includes("--check")) {
  if (wanted !== text) {
    console.error("docs/reference/server.md is not up to date with the table of flags");
    process.exitCode = 1;
  }
} else writeFileSync(page, wanted);
