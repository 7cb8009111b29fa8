import { helpText, pathOf, unsupported, usageText } from "../../common/command-tree.ts";
import type { Command } from "../io.ts";
import { flagTable } from "../../common/flag-help.ts";
import { AUTH } from "../auth/auth.ts";
import { ROLE } from "../auth/role.ts";
import { USER } from "../auth/user.ts";
import { ELECT } from "../concurrency/elect.ts";
import { LOCK } from "../concurrency/lock.ts";
import { completion } from "../completion/completion.ts";
import { LEASE } from "../lease/lease.ts";
import { DEFRAG } from "../maintenance/defrag.ts";
import { DOWNGRADE } from "../maintenance/downgrade.ts";
import { MIGRATE } from "../maintenance/migrate.ts";
import { MOVE_LEADER } from "../maintenance/move-leader.ts";
import { SNAPSHOT } from "../maintenance/snapshot.ts";
import { MAKE_MIRROR } from "../mirror/make-mirror.ts";
import { WATCH } from "../watch/watch.ts";
import { ALARM } from "./alarm.ts";
import { COMPACTION } from "./compaction.ts";
import { DEL } from "./del.ts";
import { ENDPOINT } from "./endpoint.ts";
import { GET } from "./get.ts";
import { GLOBAL_FLAGS } from "./global-flags.ts";
import { MEMBER } from "./member.ts";
import { PUT } from "./put.ts";
import { TXN } from "./txn.ts";
import { FEATURE } from "../maintenance/feature.ts";

const UTILITY = "Utility commands";

/** The version of etcd's API that the tool uses. */
const API_VERSION = "3.7";

function unsupportedGroup(
  name: string,
  summary: string,
  how: { readonly group: string; readonly children: readonly string[] },
): Command {
  return {
    name,
    summary: `${summary} (not supported)`,
    group: how.group,
    children: how.children.map((child) => unsupported("skeinctl", child, `${name} ${child}`)),
  };
}

function versionCommand(version: string): Command {
  return {
    name: "version",
    summary: "Shows the version of skeinctl",
    group: UTILITY,
    run: ({ io }) => {
      io.out(`skeinctl version: ${version}\nAPI version: ${API_VERSION}\n`);
      return Promise.resolve(0);
    },
  };
}

/** The command `help`. For an unknown command it does not fail, as with etcdctl. */
function helpCommand(root: () => Command): Command {
  return {
    name: "help",
    args: "[command]",
    summary: "Shows what a command does and takes",
    group: UTILITY,
    run: ({ args, io }) => {
      const path = pathOf(root(), args);
      if (path === null) {
        const words = args.map((word) => `\`${word}\``).join(" ");
        io.err(`Unknown help topic [${words}]\n${usageText([root()])}`);
      } else io.out(helpText(path));
      return Promise.resolve(0);
    },
  };
}

const OPTIONS: Command = {
  name: "options",
  summary: "Shows the flags that every command takes",
  group: UTILITY,
  run: ({ io }) => {
    io.out(`Every command takes these options:\n\n${flagTable(GLOBAL_FLAGS)}`);
    return Promise.resolve(0);
  },
};

/** The tree of all commands, with those of etcdctl that are still missing. */
export function rootCommand(version: string): Command {
  const root: Command = {
    name: "skeinctl",
    summary: "Talks to a Skein or etcd cluster from the command line",
    sharedFlags: GLOBAL_FLAGS,
    hideSharedFlags: true,
    children: [
      COMPACTION,
      DEL,
      GET,
      PUT,
      TXN,
      WATCH,
      ALARM,
      DEFRAG,
      DOWNGRADE,
      ENDPOINT,
      FEATURE,
      MEMBER,
      MIGRATE,
      MOVE_LEADER,
      SNAPSHOT,
      ELECT,
      LEASE,
      LOCK,
      AUTH,
      ROLE,
      USER,
      unsupportedGroup("check", "Measures a cluster", {
        group: UTILITY,
        children: ["datascale", "perf"],
      }),
      completion(() => root),
      helpCommand(() => root),
      MAKE_MIRROR,
      OPTIONS,
      versionCommand(version),
    ],
  };
  return root;
}
