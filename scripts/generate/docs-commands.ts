/**
 * `node scripts/generate/docs-commands.ts [--check]`: writes the commands and flags of skeinctl,
 * skeinutl and the subcommands of skein into docs/reference, or checks that they are up to date.
 */
import { isDeepStrictEqual } from "node:util";
import { type CommandNode, loadAll } from "../../src/cli/common/command-tree.ts";
import type { FlagSpec } from "../../src/cli/common/flags.ts";
import { KEY_FLAGS } from "../../src/cli/common/key-flags.ts";
import { GLOBAL_FLAGS } from "../../src/cli/ctl/command/global-flags.ts";
import { rootCommand as ctlRoot } from "../../src/cli/ctl/command/root.ts";
import { DESTINATION_FLAGS } from "../../src/cli/ctl/destination.ts";
import { SNAPSHOT_FLAGS } from "../../src/cli/ctl/snapshot/flags.ts";
import { CLIENT_FLAGS } from "../../src/cli/programs/client-flags.ts";
import { DISCOVERY_FLAGS } from "../../src/cli/programs/discover.ts";
import { LISTENER_TLS_FLAGS, METRICS_FLAG } from "../../src/cli/programs/listen.ts";
import { PROCESS_FLAGS } from "../../src/cli/programs/run-program.ts";
import { SUBCOMMANDS } from "../../src/cli/server/subcommands.ts";
import { rootCommand as utlRoot } from "../../src/cli/utl/command/root.ts";
import { RESTORE } from "../../src/cli/utl/command/snapshot-restore.ts";
import { BACKUP_KEY_FLAGS } from "../../src/programs/backup/repository.ts";
import { flagItem, markdownOf, updatePage } from "./docs-page.ts";

type Command = CommandNode<never>;

/** Flags that several commands take. A command that has all of them links to one list. */
interface FlagGroup {
  readonly title: string;
  readonly flags: readonly FlagSpec[];
  /** The page that lists them, if it is another one. */
  readonly page?: string;
}

/** The commands of one page. */
interface Reference {
  readonly page: string;
  readonly commands: readonly Command[];
  /** The flags of every command. */
  readonly globalFlags: readonly FlagSpec[];
  /** Of two groups that overlap, the larger one comes first. */
  readonly groups: readonly FlagGroup[];
}

function flagList(specs: readonly FlagSpec[]): string {
  const items = specs.map((spec) =>
    flagItem({ ...spec, isSwitch: spec.type === "bool", meaning: markdownOf(spec.usage) }),
  );
  return items.join("\n");
}

function linkTo({ title, page = "" }: FlagGroup): string {
  const name = title.toLowerCase();
  return `[${name.replace("tls", "TLS")}](${page}#${name.replaceAll(" ", "-")}-flags)`;
}

/** A list of `specs`, in which links replace the groups, and which lacks the global flags. */
function flagBlock(specs: readonly FlagSpec[], reference: Reference): string {
  const isIn = (list: readonly FlagSpec[], spec: FlagSpec): boolean =>
    list.some((other) => isDeepStrictEqual(other, spec));
  let own = specs.filter((spec) => !isIn(reference.globalFlags, spec));
  const links: string[] = [];
  for (const group of reference.groups) {
    if (!group.flags.every((spec) => isIn(own, spec))) continue;
    own = own.filter((spec) => !isIn(group.flags, spec));
    links.push(linkTo(group));
  }
  const shared = links.length === 0 ? "" : `- Also the ${links.join(", ")} flags`;
  return [flagList(own), shared].filter(Boolean).join("\n");
}

/** The paragraphs and lists for the last command of `path` and its subcommands. */
function commandBlocks(path: readonly Command[], reference: Reference): string[] {
  const command = path.at(-1)!;
  const words = path.map(({ name }) => name).join(" ");
  const blocks: string[] = [];
  if (command.run !== undefined) {
    const usage = `${words} ${command.args?.replace("[options]", "").trim() ?? ""}`.trim();
    const mark = path.some(({ isExtension }) => isExtension === true) ? "†" : "";
    const summary = markdownOf(command.summary).replace(/\.$/, "");
    blocks.push(`\`${usage}\`${mark}: ${summary}.`, flagBlock(command.flags ?? [], reference));
  }
  const { children = [], sharedFlags = [] } = command;
  blocks.push(...children.flatMap((child) => commandBlocks([...path, child], reference)));
  if (sharedFlags.length > 0) {
    if (children.length > 1) blocks.push(`All \`${words}\` commands take:`);
    blocks.push(flagBlock(sharedFlags, reference));
  }
  return blocks.filter(Boolean);
}

function writeReference(reference: Reference): void {
  const commands = reference.commands
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap((command) => [`### ${command.name}`, ...commandBlocks([command], reference)]);
  const groups = reference.groups
    .filter(({ page }) => page === undefined)
    .flatMap(({ title, flags }) => [`### ${title} flags`, flagList(flags)]);
  const global = ["## Options of every command", flagList(reference.globalFlags)];
  const blocks = ["## Commands", ...commands, "## Shared flags", ...groups, ...global];
  updatePage(reference.page, "commands", blocks);
}

/** The flags that describe the restored member, which both restore commands take. */
const NEW_MEMBER_FLAGS = RESTORE.flags!.filter(({ name }) =>
  /^(name|(data|wal)-dir|initial-(cluster|advertise).*|shard.*)$/.test(name),
);
const KEY_GROUPS: readonly FlagGroup[] = [
  { title: "Encryption", flags: KEY_FLAGS },
  { title: "Backup key", flags: BACKUP_KEY_FLAGS },
];

const utl = await loadAll<never>(utlRoot(""));
const utlGroups = [{ title: "New member", flags: NEW_MEMBER_FLAGS }, ...KEY_GROUPS];
writeReference({
  page: "skeinutl.md",
  commands: utl.children!,
  globalFlags: utl.sharedFlags!,
  groups: utlGroups,
});

const inUtl = (group: FlagGroup): FlagGroup => ({ ...group, page: "skeinutl.md" });
writeReference({
  page: "skeinctl.md",
  commands: (await loadAll<never>(ctlRoot(""))).children!,
  globalFlags: GLOBAL_FLAGS,
  groups: [
    { title: "Snapshot", flags: SNAPSHOT_FLAGS.filter((spec) => !KEY_FLAGS.includes(spec)) },
    { title: "Destination", flags: DESTINATION_FLAGS },
    ...utlGroups.map(inUtl),
  ],
});

const programs = SUBCOMMANDS.map(async (each) => loadAll<never>((await each.load()).COMMAND));
writeReference({
  page: "subcommands.md",
  commands: await Promise.all(programs),
  globalFlags: PROCESS_FLAGS,
  groups: [
    { title: "Connection", flags: CLIENT_FLAGS },
    { title: "TLS", flags: LISTENER_TLS_FLAGS },
    { title: "Discovery", flags: DISCOVERY_FLAGS },
    { title: "Metrics", flags: [METRICS_FLAG] },
    ...KEY_GROUPS.filter(({ flags }) => flags === BACKUP_KEY_FLAGS).map(inUtl),
  ],
});
