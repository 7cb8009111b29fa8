// `ETCDCTL_API=2 skeinctl`: the command tree, and the commands about the cluster.

import { versionLine } from "../../common/builtin-commands.ts";
import { execute } from "../../common/command-tree.ts";
import { ToolError } from "../../../base/terminal/exit.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { findMember } from "../member/names.ts";
import { Api, type Call, failure, flag, GLOBAL_FLAGS, parse, V2Exit } from "./api.ts";
import { KEY_COMMANDS } from "./keys.ts";

/** The interval of `cluster-health --forever`, as in etcdctl. */
const HEALTH_INTERVAL_MS = 10_000;

interface Member {
  readonly id: string;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
}

/** Calls `/v2/members`, or a path below it. @throws ToolError */
async function callMembers<T>(api: Api, method: string, path = "", json?: object): Promise<T> {
  const call: Call = {
    method,
    path: `/v2/members${path}`,
    ...(json === undefined ? {} : { json }),
  };
  const { status, body } = await api.call(call);
  if (status < 300) return parse<T>(body || "null");
  throw failure(V2Exit.badArgs, parse<{ message: string }>(body).message);
}

async function listMembers(api: Api): Promise<readonly Member[]> {
  return (await callMembers<{ members: Member[] }>(api, "GET")).members;
}

function memberCommand(
  usage: string,
  summary: string,
  run: (api: Api, args: readonly string[]) => Promise<string>,
): Command {
  const [name, ...args] = usage.split(" ");
  return {
    name: name!,
    args: args.join(" "),
    argCount: args.length,
    summary,
    async run(invocation) {
      invocation.io.out(await run(await Api.open(invocation), invocation.args));
      return 0;
    },
  };
}

async function idOf(api: Api, given: string): Promise<string> {
  const members = (await listMembers(api)).map(({ id, name }) => ({ id: BigInt(`0x${id}`), name }));
  const id = findMember(members, given)?.toString(16) ?? given;
  // The id becomes a part of a path.
  if (/[./]/.test(id)) throw failure(V2Exit.badArgs, `no member has the id or the name ${given}`);
  return id;
}

const MEMBER_COMMANDS = [
  memberCommand("list", "Lists the members", async (api) => {
    const members = await listMembers(api);
    const leader = await callMembers<Member>(api, "GET", "/leader");
    const lines = members.map(({ id, name, peerURLs, clientURLs }) => {
      const peers = `peerURLs=${peerURLs.join(",")}`;
      if (name === "") return `${id}[unstarted]: ${peers}\n`;
      const rest = `clientURLs=${clientURLs.join(",")} isLeader=${id === leader.id}`;
      return `${id}: name=${name} ${peers} ${rest}\n`;
    });
    return lines.join("");
  }),
  memberCommand("add <name> <peerURL>", "Adds a member", async (api, [name, url]) => {
    const { id } = await callMembers<Member>(api, "POST", "", { peerURLs: [url] });
    const cluster = (await listMembers(api)).flatMap((member) =>
      member.peerURLs.map((each) => `${member.id === id ? name : member.name}=${each}`),
    );
    return (
      `Added member named ${name} with ID ${id} to cluster\n\nETCD_NAME=${goQuote(name!)}\n` +
      `ETCD_INITIAL_CLUSTER=${goQuote(cluster.join(","))}\nETCD_INITIAL_CLUSTER_STATE="existing"\n`
    );
  }),
  memberCommand("remove <member>", "Removes a member", async (api, [given]) => {
    const id = await idOf(api, given!);
    await callMembers(api, "DELETE", `/${id}`);
    return `Removed member ${id} from cluster\n`;
  }),
  memberCommand(
    "update <member> <peerURLs>",
    "Changes the peer URLs",
    async (api, [given, urls]) => {
      const id = await idOf(api, given!);
      await callMembers(api, "PUT", `/${id}`, { peerURLs: urls!.split(",") });
      return `Updated member with ID ${id} in cluster\n`;
    },
  ),
];

/** Prints the health of one member, and returns it. */
async function checkMember(api: Api, io: Io, { id, clientURLs }: Member): Promise<boolean> {
  for (const url of clientURLs) {
    try {
      const { body } = await api.callAt(url, { method: "GET", path: "/health" });
      const isHealthy = String(parse<{ health: unknown }>(body).health) === "true";
      const word = isHealthy ? "healthy" : "unhealthy";
      io.out(`member ${id} is ${word}: got ${word} result from ${url}\n`);
      return isHealthy;
    } catch (error) {
      io.out(`failed to check the health of member ${id} on ${url}: ${(error as Error).message}\n`);
    }
  }
  const all = `[${clientURLs.join(" ")}] are all unreachable`;
  const reason = clientURLs.length === 0 ? "no available published client urls" : all;
  io.out(`member ${id} is unreachable: ${reason}\n`);
  return false;
}

async function clusterHealth(invocation: Invocation): Promise<number> {
  const { flags, io } = invocation;
  const api = await Api.open(invocation, false);
  const members = await listMembers(api).catch((error: unknown) => {
    io.out("cluster may be unhealthy: failed to list members\n");
    throw error instanceof ToolError ? new ToolError(V2Exit.serverError, error.message) : error;
  });
  for (;;) {
    let healthy = 0;
    for (const member of members) healthy += Number(await checkMember(api, io, member));
    const isHealthy = healthy === members.length;
    io.out(`cluster is ${isHealthy ? "healthy" : healthy === 0 ? "unavailable" : "degraded"}\n`);
    if (!flags.flag("forever")) return isHealthy ? 0 : V2Exit.unhealthy;
    io.out(`\nnext check after ${HEALTH_INTERVAL_MS / 1000} second...\n\n`);
    await io.sleep(HEALTH_INTERVAL_MS);
  }
}

/** A v2 command whose job a v3 command does. */
function replaced(name: string, remedy: string): Command {
  const message = `${name}: not supported in v2 mode; unset ETCDCTL_API and use "${remedy}"`;
  const run = (): Promise<number> => Promise.reject(failure(V2Exit.badArgs, message));
  return { name, summary: `Not supported; use "${remedy}" in v3 mode`, run };
}

const ROOT: Command = {
  name: "skeinctl",
  summary: "Talks to the v2 API, because ETCDCTL_API is 2",
  sharedFlags: GLOBAL_FLAGS,
  children: [
    ...KEY_COMMANDS,
    {
      name: "cluster-health",
      summary: "Checks the health of every member",
      flags: [flag("forever,f", "bool", "check again every 10 seconds")],
      run: clusterHealth,
    },
    { name: "member", summary: "Lists and changes the members", children: MEMBER_COMMANDS },
    ...["user", "role", "auth"].map((name) => replaced(name, `skeinctl ${name}`)),
    replaced("backup", "skeinctl snapshot save"),
  ],
};

/** Like `runCtl`. @throws ToolError */
export async function runV2(argv: readonly string[], io: Io, version: string): Promise<number> {
  if (argv[0] === "--version" || argv[0] === "-v") {
    io.out(`${versionLine("skeinctl", version)}\nAPI version: 2\n`);
    return 0;
  }
  // In v2 mode, etcdctl also accepts a long flag with one dash.
  const end = argv.includes("--") ? argv.indexOf("--") : argv.length;
  const isLong = (word: string): boolean => /^-[a-z][a-z-]{2,}(=|$)/.test(word);
  const words = argv.map((word, at) => (at < end && isLong(word) ? `-${word}` : word));
  return execute(ROOT, words, {
    out: (text) => io.out(text),
    isReadByPerson: io.isReadByPerson,
    // In this mode, etcdctl takes every empty flag as unset.
    mayBeEmpty: () => true,
    usageError: (line, help) => io.err(line + help),
    invocation: (args, flags) => ({ args, flags, io }),
  });
}
