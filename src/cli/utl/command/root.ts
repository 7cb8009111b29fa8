import { builtinCommands } from "../../common/builtin-commands.ts";
import { extension, lazy } from "../../common/command-tree.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { type Command, type Invocation, TIMEOUT_FLAG } from "../invocation.ts";

const GLOBAL_FLAGS: readonly FlagSpec[] = [
  TIMEOUT_FLAG,
  {
    name: "write-out",
    short: "w",
    type: "string",
    fallback: "simple",
    usage: "output format: fields, json, protobuf, simple, table",
  },
];

async function keyed(command: Command): Promise<Command> {
  return (await import("../keys.ts")).withKeys(command);
}

/** The commands. Only the one that runs is loaded. Use `extension` for one that etcdutl lacks. */
const COMMANDS: readonly Command[] = [
  {
    name: "backup",
    summary: "Commands about the backups of skein backup",
    isExtension: true,
    children: [
      lazy("list", async () => (await import("../backup/list.ts")).LIST),
      lazy(
        "rebuild-catalog",
        async () => (await import("../backup/rebuild-catalog.ts")).REBUILD_CATALOG,
      ),
      lazy("restore", async () => keyed((await import("../backup/restore.ts")).RESTORE)),
      lazy("verify", async () => (await import("../backup/verify.ts")).VERIFY),
    ],
  },
  extension("check", async () => keyed((await import("./check.ts")).CHECK)),
  extension("decrypt", async () => (await import("./convert.ts")).DECRYPT),
  lazy("defrag", async () => keyed((await import("./defrag.ts")).DEFRAG)),
  extension("encrypt", async () => (await import("./convert.ts")).ENCRYPT),
  lazy("hashkv", async () => keyed((await import("./hashkv.ts")).HASHKV)),
  extension("identity", async () => keyed((await import("./identity.ts")).IDENTITY)),
  extension("init", async () => (await import("../folder/init.ts")).INIT),
  lazy("migrate", async () => keyed((await import("./migrate.ts")).MIGRATE)),
  extension("recover", async () => keyed((await import("./recover.ts")).RECOVER)),
  extension("renew", async () => (await import("../folder/renew.ts")).RENEW),
  {
    name: "restore",
    summary: "Commands that restore a whole cluster from one file",
    isExtension: true,
    children: [
      lazy("apply", async () => (await import("../restore/apply.ts")).APPLY),
      lazy("prepare", async () => (await import("../restore/prepare.ts")).PREPARE),
    ],
  },
  {
    name: "shard",
    summary: "Commands about the data directories of a sharded cluster",
    isExtension: true,
    children: [lazy("export", async () => keyed((await import("./shard-export.ts")).EXPORT))],
  },
  {
    name: "snapshot",
    summary: "Commands about snapshot files",
    children: [
      lazy("restore", async () => keyed((await import("./snapshot-restore.ts")).RESTORE)),
      lazy("status", async () => keyed((await import("./snapshot-status.ts")).STATUS)),
    ],
  },
];

/** The tree of all commands. */
export function rootCommand(version: string): Command {
  const builtins = builtinCommands<Invocation>({
    root: () => root,
    version,
    streams: ({ world }) => world,
  });
  const root: Command = {
    name: "skeinutl",
    summary: "Works on data directories and snapshot files of Skein and etcd, offline",
    sharedFlags: GLOBAL_FLAGS,
    children: [...COMMANDS, ...builtins],
  };
  return root;
}
