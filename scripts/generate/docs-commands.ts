/**
 * `node scripts/generate/docs-commands.ts [--check]`: writes the command tables in
 * docs/reference/skeinctl.md and docs/reference/skeinutl.md from the tools' command trees, or
 * checks that they are up to date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { type CommandNode, loadAll } from "../../src/cli/common/command-tree.ts";
import type { FlagSpec } from "../../src/cli/common/flags.ts";
import { rootCommand as ctlRoot } from "../../src/cli/ctl/command/root.ts";
import { rootCommand as utlRoot } from "../../src/cli/utl/command/root.ts";

const START = "<!-- commands: written by scripts/generate/docs-commands.ts -->";
const END = "<!-- end of commands -->";

/** One row for each command that can run. `above` has its groups, without the root. */
function rows(command: CommandNode<never>, above: readonly CommandNode<never>[]): string[] {
  const path = [...above, command];
  const below = (command.children ?? []).flatMap((child) => rows(child, path));
  if (command.run === undefined) return below;
  const words = [...path.map(({ name }) => name), command.args?.replace("[options]", "") ?? ""];
  const usage = words.join(" ").replace(/ +/g, " ").trim().replaceAll("|", "\\|");
  const mark = path.some(({ isExtension }) => isExtension === true) ? " †" : "";
  const specs: FlagSpec[] = [
    ...(command.flags ?? []),
    ...path.flatMap((each) => each.sharedFlags ?? []),
  ];
  const flags = specs.map(({ name }) => `\`--${name}\``).join(" ");
  return [`| \`${usage}\`${mark} | ${command.summary} | ${flags} |`, ...below];
}

for (const root of [ctlRoot(""), utlRoot("")]) {
  const { name, children = [] } = await loadAll<never>(root);
  const sorted = children.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const table = [
    "| Command | Purpose | Flags |",
    "| --- | --- | --- |",
    ...sorted.flatMap((child) => rows(child, [])),
  ];
  const note = `† Not in ${name.replace("skein", "etcd")} 3.7.`;
  const page = new URL(`../../docs/reference/${name}.md`, import.meta.url);
  const text = readFileSync(page, "utf8");
  const from = text.indexOf(START);
  const to = text.indexOf(END);
  if (from < 0 || to < 0) throw new Error(`docs/reference/${name}.md has lost its markers`);
  const section = `${START}\n\n${table.join("\n")}\n\n${note}\n\n`;
  const wanted = text.slice(0, from) + section + text.slice(to);
  if (!process.argv.includes("--check")) writeFileSync(page, wanted);
  else if (wanted !== text) {
    console.error(
      `docs/reference/${name}.md is out of date: run node scripts/generate/docs-commands.ts`,
    );
    process.exitCode = 1;
  }
}
