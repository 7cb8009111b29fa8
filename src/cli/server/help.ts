import type { FlagSpec } from "./flag-table/flag-spec.ts";
import { SECTIONS } from "./flag-table/flag-spec.ts";
import { FLAGS } from "./flag-table/flag-table.ts";
import { SUBCOMMANDS } from "./subcommands.ts";

/** How to start the program; written to standard error with `--help` and after a wrong flag. */
export function usageText(): string {
  return `Usage:

  skein [flags]
    Start a server that speaks etcd's API.

  skein --version
    Show the versions.

  skein -h | --help
    Show every flag.

  skein --config-file FILE
    Take the configuration from a YAML file; other flags and variables are then ignored.
${SUBCOMMANDS.map(({ name, summary }) => `\n  skein ${name} --help\n    ${summary}\n`).join("")}
Every flag of the server can also be given as a variable: --data-dir is ETCD_DATA_DIR.
`;
}

const UNSUPPORTED: Readonly<Record<FlagSpec["status"], string>> = {
  supported: "",
  ignored: " (no effect)",
};

function lines(flag: FlagSpec): string {
  const shown = flag.name === "data-dir" ? "${name}.etcd" : flag.defaultText;
  const value = flag.kind === "bool" && shown === "false" ? "" : ` '${shown}'`;
  return `  --${flag.name}${value}\n    ${flag.doc}${UNSUPPORTED[flag.status]}\n`;
}

/** All flags by section; written to standard output with `--help`. */
export function flagsText(): string {
  return SECTIONS.map((name) => {
    const flags = FLAGS.filter((flag) => flag.section === name);
    return `${name}:\n${flags.map(lines).join("")}`;
  }).join("\n");
}
