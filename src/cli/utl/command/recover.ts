import { setV8Option } from "../../../platform/node/assets.ts";
import {
  DOUBTED_COPY,
  doubtedCopyOf,
  hasStandingDoubt,
  walPlaceFileOf,
} from "../../../storage/member-dirs.ts";
import { recoverCommandFor } from "../../../offline/check.ts";
import type { World } from "../../../offline/world.ts";
import { absolutePath, USER_SHELL } from "../../../platform/node/system.ts";
import type { Disk } from "../../../platform/disk.ts";
import { readTextFile } from "../../../platform/text-file.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { adviceForBase, isBareDatabase, openDatabase } from "../../../offline/recover/inputs.ts";
import { recover } from "../../../offline/recover/recover.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";
import { formatOf } from "../print/print.ts";
import { recoveryText, restoreCommands } from "../print/recovery.ts";

const FLAGS: readonly FlagSpec[] = [
  {
    name: "data-dir",
    type: "string",
    fallback: "",
    usage: "damaged data directory or db file, which is only read",
  },
  {
    name: "wal-dir",
    type: "string",
    fallback: "",
    usage: "WAL directory, if outside the data directory",
  },
  {
    name: "base",
    type: "string",
    fallback: "",
    usage: "older snapshot of this cluster, to replay the WAL onto",
  },
  {
    name: "allow-partial",
    type: "bool",
    fallback: "false",
    usage: "also write a result that is not proven consistent; of two results, the later one",
  },
  {
    name: "allow-rollback",
    type: "bool",
    fallback: "false",
    usage: "of two results, write the older one, which has the better proof",
  },
  {
    name: "from-entry",
    type: "int",
    fallback: "0",
    usage:
      "ignore the WAL before this entry, which the report names if a server ran after the damage",
  },
  {
    name: "verbose",
    type: "bool",
    fallback: "false",
    usage: "also print the damage in detail, and what was checked",
  },
];

/** The given flags for encryption keys, with their values, for a command that is printed. */
export function keyFlagsOf(flags: Invocation["flags"]): string[] {
  return KEY_FLAGS.flatMap(({ name }) =>
    textFlag(flags, name) === "" ? [] : [`--${name}`, textFlag(flags, name)],
  );
}

async function run({ args, flags, world }: Invocation): Promise<number> {
  const isJson = formatOf(textFlag(flags, "write-out")) === "json";
  const dataDir = textFlag(flags, "data-dir");
  if (dataDir === "") throw new ToolError(Exit.badArgs, 'required flag(s) "data-dir" not set');
  const walDir = textFlag(flags, "wal-dir");
  const base = textFlag(flags, "base");
  const allowsPartial = flags.flag("allow-partial");
  const allowsRollback = flags.flag("allow-rollback");
  const fromEntry = Number(flags.number("from-entry"));
  const output = args[0]!;
  using files = new DisposableStack();
  await guardOriginal(world, dataDir, files);
  // V8 can abort in a fast call that hashes or compares a short key
  // (docs/design/process.md#garbage-collection). The option comes this late because V8 rejects
  // precompiled code after it.
  setV8Option("--no-turbo-fast-api-calls");
  const report = await recover(world, {
    dataDir,
    walDir,
    base,
    output,
    allowsPartial,
    allowsRollback,
    fromEntry,
  });
  const keyFlags = keyFlagsOf(flags);
  const suffix = world.hashSeed.toString(16).padStart(8, "0");
  const isBare = isBareDatabase(world, dataDir);
  const hasMember = isBare || world.disk.existsSync(`${dataDir}/member`);
  const commands = restoreCommands(report, {
    shell: USER_SHELL,
    tool: world.ownCommand ?? ["skeinutl"],
    dataDir: isBare ? null : originalOf(dataDir),
    walDir: walDir || originalWalOf(world.disk, dataDir),
    keyFlags,
    suffix,
    hasMember,
  });
  world.out(
    isJson
      ? `${JSON.stringify({ ...report, commands })}\n`
      : recoveryText(report, commands, flags.flag("verbose")),
  );
  if (report.choice?.isOpen === true) {
    const { older, later } = report.choice;
    throw new ToolError(
      Exit.error,
      "there are two results, so no file was written. Run this again " +
        `with ${later.flags.join(" ")} for the later one, or with ${older.flags.join(" ")}.`,
    );
  }
  if (report.verdict === "consistent") return Exit.ok;
  const next =
    report.output === null
      ? `, so no file was written. ${adviceForBase(report, base)} ` +
        "To take the result as it is, add --allow-partial."
      : `. Check the keys in ${report.output} before you rely on them.`;
  throw new ToolError(Exit.error, `the result is partial${next}`);
}

/**
 * Tells the user how a member's files and their copy in doubt relate.
 * @throws ToolError for such a copy while its member runs, whose files the commands would move.
 */
async function guardOriginal(world: World, dataDir: string, files: DisposableStack): Promise<void> {
  if (isBareDatabase(world, dataDir)) return;
  const original = originalOf(dataDir);
  if (original !== dataDir) {
    await openDatabase(world, original, files);
    world.err(
      `Warning: this copy lacks all writes that ${original} has taken since the copy was made. ` +
        "The result replaces them, so save the keys that you need first.\n",
    );
  } else if (hasStandingDoubt(world.disk, dataDir)) {
    const command = recoverCommandFor(doubtedCopyOf(dataDir));
    world.err(`Warning: a copy made at startup may have more keys. Run: ${command}\n`);
  }
}

/** The result of the copy that a start has made replaces the member's files, and not that copy. */
function originalOf(dataDir: string): string {
  const path = absolutePath(dataDir);
  return path.endsWith(`/${DOUBTED_COPY}`) ? path.slice(0, -DOUBTED_COPY.length - 1) : dataDir;
}

/** For such a copy, the member's `--wal-dir`. It is empty for the default. */
function originalWalOf(disk: Disk, dataDir: string): string {
  const original = originalOf(dataDir);
  if (original === dataDir || disk.existsSync(`${original}/member/wal`)) return "";
  const record = walPlaceFileOf(dataDir);
  // An operator's own copy does not have that path.
  const walDir = disk.existsSync(record) ? readTextFile(disk, record) : "";
  // A relative path begins at the server's working directory, which is not known here.
  return !walDir || walDir.startsWith(".") ? "WAL_DIR" : walDir;
}

/** The command `recover`, which etcdutl does not have. */
export const RECOVER: Command = {
  name: "recover",
  args: "--data-dir <dir> <output file>",
  summary: "Recovers a snapshot from a damaged data directory",
  argCount: 1,
  flags: FLAGS,
  run,
};
