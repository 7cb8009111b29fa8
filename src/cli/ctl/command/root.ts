import { builtinCommands } from "../../common/builtin-commands.ts";
import { extension, lazy } from "../../common/command-tree.ts";
import { flagTable } from "../../common/flag-help.ts";
import type { Command, Invocation } from "../io.ts";
import { GLOBAL_FLAGS } from "./global-flags.ts";
import { LEADING_SNAPSHOT_FLAG } from "../snapshot/flags.ts";

const UTILITY = "Utility commands";

/** An extension that finds the etcd of a kubeadm node by itself. etcdctl's commands never do. */
function nodeTool(name: string, load: () => Promise<Command>): Command {
  return extension(name, async () => (await import("../kubeadm/defaults.ts")).onNode(await load()));
}

/**
 * The commands, in the order of the help text. Only the one that runs is loaded, so a new command
 * adds nothing to the start time of the others. Use `extension` for one that etcdctl lacks.
 */
const COMMANDS: readonly Command[] = [
  lazy("compaction", async () => (await import("./compaction.ts")).COMPACTION),
  lazy("del", async () => (await import("./del.ts")).DEL),
  lazy("get", async () => (await import("./get.ts")).GET),
  lazy("put", async () => (await import("./put.ts")).PUT),
  lazy("txn", async () => (await import("./txn.ts")).TXN),
  lazy("watch", async () => (await import("../watch/watch.ts")).WATCH),
  extension("diff", async () => (await import("../explore/diff.ts")).DIFF),
  nodeTool("changes", async () => (await import("../changes/changes.ts")).CHANGES),
  extension("export", async () => (await import("../files/export.ts")).EXPORT),
  extension("import", async () => (await import("../files/import.ts")).IMPORT),
  extension("history", async () => (await import("../explore/history.ts")).HISTORY),
  extension("tree", async () => (await import("../explore/tree.ts")).TREE),
  nodeTool("undo", async () => (await import("../undo/undo.ts")).UNDO),
  lazy("alarm", async () => (await import("./alarm.ts")).ALARM),
  nodeTool("console", async () => (await import("../explore/console.ts")).CONSOLE),
  lazy("defrag", async () => (await import("../maintenance/defrag.ts")).DEFRAG),
  nodeTool("doctor", async () => (await import("../doctor/doctor.ts")).DOCTOR),
  lazy("downgrade", async () => (await import("../maintenance/downgrade.ts")).DOWNGRADE),
  lazy("endpoint", async () => (await import("./endpoint.ts")).ENDPOINT),
  extension("feature", async () => (await import("../maintenance/feature.ts")).FEATURE),
  extension("federation", async () => (await import("../maintenance/federation.ts")).FEDERATION),
  lazy("member", async () => (await import("./member.ts")).MEMBER),
  extension("migrate", async () => (await import("../maintenance/migrate.ts")).MIGRATE),
  lazy("move-leader", async () => (await import("../maintenance/move-leader.ts")).MOVE_LEADER),
  extension("shard", async () => (await import("../maintenance/shard.ts")).SHARD),
  lazy("snapshot", async () => (await import("../maintenance/snapshot.ts")).SNAPSHOT),
  nodeTool("top", async () => (await import("../top/top.ts")).TOP),
  lazy("elect", async () => (await import("../concurrency/elect.ts")).ELECT),
  lazy("lease", async () => (await import("../lease/lease.ts")).LEASE),
  lazy("lock", async () => (await import("../concurrency/lock.ts")).LOCK),
  lazy("auth", async () => (await import("../auth/auth.ts")).AUTH),
  extension("grant", async () => (await import("../folder/grant.ts")).GRANT),
  lazy("role", async () => (await import("../auth/role.ts")).ROLE),
  lazy("user", async () => (await import("../auth/user.ts")).USER),
  extension("bench", async () => (await import("../load/bench.ts")).BENCH),
  lazy("check", async () => (await import("../load/check.ts")).CHECK),
  lazy("make-mirror", async () => (await import("../mirror/make-mirror.ts")).MAKE_MIRROR),
];

const OPTIONS: Command = {
  name: "options",
  summary: "Shows the flags that every command takes",
  group: UTILITY,
  run: ({ io }) => {
    io.out(`Every command takes these options:\n\n${flagTable(GLOBAL_FLAGS)}`);
    return Promise.resolve(0);
  },
};

/** The tree of all commands, or only of those in `names`. */
export function rootCommand(version: string, names?: readonly string[]): Command {
  const builtins = builtinCommands<Invocation>({
    root: () => root,
    version,
    group: UTILITY,
    streams: ({ io }) => io,
  });
  const root: Command = {
    name: "skeinctl",
    summary: "Talks to a Skein or etcd cluster from the command line",
    sharedFlags: [...GLOBAL_FLAGS, LEADING_SNAPSHOT_FLAG],
    hideSharedFlags: true,
    children: [...COMMANDS, OPTIONS, ...builtins].filter(
      ({ name }) => names?.includes(name) ?? true,
    ),
  };
  return root;
}
