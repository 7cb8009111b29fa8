/**
 * `node scripts/generate/docs-flags.ts [--check]`: writes the flags in docs/reference/server.md
 * from the server's own table, or checks that they are up to date.
 */
import type { FlagSpec } from "../../src/cli/server/flag-table/flag-spec.ts";
import { SECTIONS } from "../../src/cli/server/flag-table/flag-spec.ts";
import { FLAGS, OLD_FLAGS } from "../../src/cli/server/flag-table/flag-table.ts";
import type { OldFlag } from "../../src/cli/server/flag-table/old-flags.ts";
import { flagItem, markdownOf, updatePage } from "./docs-page.ts";

/** How the configuration file differs, or "" if its key is the flag's name. */
function fileNote({ name, fileKey }: FlagSpec): string {
  if (fileKey === null) return "Not in YAML.";
  return fileKey.join(".") === name ? "" : `YAML: \`${fileKey.join(".")}\`.`;
}

function item(flag: FlagSpec): string {
  const effect = flag.status === "ignored" ? "**No effect.**" : "";
  return flagItem({
    name: flag.name,
    isSwitch: flag.kind === "bool",
    fallback: flag.defaultText,
    meaning: [effect, markdownOf(flag.doc), fileNote(flag)].filter(Boolean).join(" "),
  });
}

function fateText({ name, fate }: OldFlag): string {
  switch (fate.kind) {
    case "renamed":
      return name === `experimental-${fate.to}`
        ? "Read without `experimental-`."
        : `Read as \`--${fate.to}\`.`;
    case "fallback": {
      const value = fate.value === undefined ? "" : `=${fate.value}`;
      return `Read as \`--${fate.to}${value}\`, unless that flag is given too.`;
    }
    case "gate":
      return `Sets \`${fate.gate}\`.`;
    case "ignored":
      return `**No effect.** ${markdownOf(fate.reason)}`;
    case "refused":
      return `**Refused**, unless it is off. ${markdownOf(fate.remedy)}`;
  }
}

/** Flags with the same fate share an item. */
function oldFlagList(): string {
  const items = [...Map.groupBy(OLD_FLAGS, fateText)].map(([text, flags]) => {
    const names = flags.map(({ name }) => `\`--${name}\``);
    return `- ${names.join(", ")}: ${text}`;
  });
  return items.join("\n");
}

const sections = SECTIONS.flatMap((name) => {
  const flags = FLAGS.filter((flag) => flag.section === name);
  return [`### ${name}`, flags.map(item).join("\n")];
});
updatePage("server.md", "flags", [...sections, "### Removed from etcd", oldFlagList()]);
