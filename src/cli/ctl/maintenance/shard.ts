import type { ShardInfo, Shards, ShardStatus } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { renderTable } from "../../common/table.ts";
import { rawBytes, toByteString, trimAsciiEnd } from "../../../base/text.ts";
import { humanBytes } from "../../../base/units.ts";
import { requireArgs } from "../auth/auth.ts";
import { type ExtensionContext, withExtension } from "../command/extension.ts";
import type { Command, Invocation } from "../io.ts";
import { findMember } from "../member/names.ts";

const NOT_SHARDED = "This cluster has no shards. Only a new cluster can have --shards.";
/** A move takes about this long, or longer. */
const DRAIN_POLL_MS = 1000;

function withShards(
  invocation: Invocation,
  work: (context: ExtensionContext & { readonly shards: Shards }) => Promise<void>,
): Promise<number> {
  return withExtension(invocation, async (context) => {
    await work({ ...context, shards: (await context.session.client()).shards });
  });
}

function table(header: string[], cells: (string | number)[][]): string[] {
  const rows = cells.map((row) => row.map((cell) => toByteString(String(cell))));
  return rows.length === 0 ? [] : [trimAsciiEnd(renderTable({ header, rows }))];
}

/** What is special about a shard, in the words of the summary. */
function conditionsOf({ leader, available, moving }: ShardInfo, replicaCount: number): string[] {
  return [
    ...(leader === 0n ? ["without a leader"] : []),
    ...(available.length < replicaCount ? ["with too few replicas"] : []),
    ...(moving ? ["moving"] : []),
  ];
}

function shardRange(first: number, last: number): string {
  return first === last ? String(first) : `${first}-${last}`;
}

function describe({ shardCount, replicaCount, members, shards }: ShardStatus): string {
  if (shardCount === 0) return NOT_SHARDED;
  const conditions = shards.flatMap((shard) => conditionsOf(shard, replicaCount));
  const counts = [...new Set(conditions)].map(
    (condition) => `${conditions.filter((each) => each === condition).length} ${condition}`,
  );
  const nameOf = (id: bigint): string =>
    members.find((member) => member.id === id)?.name || id.toString(16);
  const memberRows = members.map((member) => {
    const { id, reachable, drained, zone, replicas, leaders, keys, dbSize } = member;
    const draining = drained ? [replicas > 0 ? "draining" : "drained"] : [];
    const state = [reachable ? "up" : "unreachable", ...draining].join(", ");
    const name = zone === "" ? nameOf(id) : `${nameOf(id)} (${zone})`;
    const figures = reachable ? [leaders, keys, humanBytes(dbSize)] : ["", "", ""];
    return [id.toString(16), name, state, replicas, ...figures];
  });
  const firsts = shards.filter(({ group }, at) => group !== shards[at - 1]?.group);
  const groupRows = firsts.map((each) => [
    each.group,
    shardRange(each.shard, shards.findLast(({ group }) => group === each.group)!.shard),
    conditionsOf(each, replicaCount).join(", ") || "healthy",
    each.leader === 0n ? "" : nameOf(each.leader),
    each.available.map(nameOf).join(","),
    each.members.flatMap((id) => (each.available.includes(id) ? [] : [nameOf(id)])).join(","),
    each.groupKeys,
  ]);
  return [
    `Shards:   ${shardCount} (${counts.join(", ") || "all healthy"})`,
    `Replicas: ${replicaCount} of each`,
    ...table(["ID", "NAME", "STATE", "REPLICAS", "LEADERS", "KEYS", "DB SIZE"], memberRows),
    ...table(["GROUP", "SHARDS", "STATE", "LEADER", "REPLICAS", "MISSING", "KEYS"], groupRows),
  ].join("\n");
}

function runStatus(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "shard status command requires no arguments");
  return withShards(invocation, async ({ session, shards, print }) => {
    const all = invocation.flags.flag("all");
    const status = await shards.status({ all, timeoutMs: session.timeoutMs });
    print(describe(status), status);
  });
}

function runRuleList(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "shard rule list command requires no arguments");
  return withShards(invocation, async ({ session, shards, print }) => {
    const response = await shards.rules({ timeoutMs: session.timeoutMs });
    const text = new TextDecoder();
    const lines = response.rules.map((rule) => `${text.decode(rule.prefix)} ${rule.segments}`);
    print(lines.join("\n") || "No rules", response);
  });
}

function setRule(invocation: Invocation, segments: number): Promise<number> {
  return withShards(invocation, async ({ session, shards, print }) => {
    const prefix = rawBytes(invocation.args[0]!);
    print("OK", await shards.setRule(prefix, segments, { timeoutMs: session.timeoutMs }));
  });
}

const RULE: Command = {
  name: "rule",
  summary: "Commands about the rules that keep directories in one shard",
  children: [
    { name: "list", summary: "Lists the prefix and the segments of each rule", run: runRuleList },
    {
      name: "remove",
      args: "<prefix>",
      summary: "Removes the rule of a prefix that has no keys or history",
      run: (invocation) => {
        requireArgs(invocation, 1, "shard rule remove command requires a prefix");
        return setRule(invocation, 0);
      },
    },
    {
      name: "set",
      args: "<prefix> <segments>",
      summary: "Routes the keys of an unused prefix by their first path segments",
      run: (invocation) => {
        const message = "shard rule set command requires a prefix, and segments from 1 to 999";
        requireArgs(invocation, 2, message);
        if (!/^[1-9]\d{0,2}$/u.test(invocation.args[1]!))
          throw new ToolError(Exit.badArgs, message);
        return setRule(invocation, Number(invocation.args[1]));
      },
    },
  ],
};

function runDrain(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 1, "shard drain command requires the name or the ID of a member");
  const { args, flags, io } = invocation;
  const given = args[0]!;
  return withShards(invocation, async ({ session, shards, print }) => {
    const options = { timeoutMs: session.timeoutMs };
    const { members } = await shards.status(options);
    const id = findMember(members, given);
    if (id === undefined) {
      const text = `no member has the name or the ID ${given}; see skeinctl member list`;
      throw new ToolError(Exit.error, toByteString(members.length === 0 ? NOT_SHARDED : text));
    }
    if (flags.flag("undo")) {
      return print(`Member ${given} takes shards again`, await shards.undrain(id, options));
    }
    let status = await shards.drain(id, options);
    if (status.reduced) {
      const left = `each shard will have only ${status.replicaCount}`;
      io.err(`Warning: too few members are left for all replicas: ${left}\n`);
    }
    for (let shown = 0; flags.flag("wait") && status.replicas > 0;) {
      if (shown !== status.replicas) io.err(`Shards left to move: ${status.replicas}\n`);
      shown = status.replicas;
      await io.sleep(DRAIN_POLL_MS);
      status = await shards.drainStatus(id, options);
      if (!status.drained) throw new ToolError(Exit.error, "the drain was undone");
    }
    const { replicas } = status;
    const state = replicas > 0 ? `is draining, and has ${replicas} shards left` : "is drained";
    print(`Member ${given} ${state}`, status);
  });
}

/** The `shard` commands. */
export const SHARD: Command = {
  name: "shard",
  summary: "Commands about a sharded cluster (Skein only)",
  group: "Cluster maintenance commands",
  children: [
    RULE,
    {
      name: "status",
      summary: "Shows what each member holds, and the groups that lack a leader or replicas",
      flags: [{ name: "all", type: "bool", fallback: "false", usage: "list all groups" }],
      run: runStatus,
    },
    {
      name: "drain",
      args: "<member name or id>",
      summary: "Moves all shards off a member, so that it can be removed",
      flags: [
        { name: "undo", type: "bool", fallback: "false", usage: "let it take shards again" },
        { name: "wait", type: "bool", fallback: "true", usage: "wait until no shard is left" },
      ],
      run: runDrain,
    },
  ],
};
