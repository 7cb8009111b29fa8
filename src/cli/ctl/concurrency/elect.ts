import { Election } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { fromByteString, rawBytes } from "../../../base/text.ts";
import type { Command, Invocation } from "../io.ts";
import { printAndHold, warnOfLoss, withOwner, withContext } from "./owned.ts";

/** Session TTL in seconds, as in etcdctl. After a crash, the leadership ends within this time. */
const TTL_S = 60;

/** Shows each leader until the user interrupts it. */
function observe(invocation: Invocation, name: string): Promise<number> {
  return withContext(invocation, async ({ client, printer, interrupted }) => {
    const leaders = new Election(client, name).observe({ signal: interrupted });
    try {
      for await (const { header, kv } of leaders) {
        printer.get({ header, kvs: [kv], more: false, count: 0 });
      }
    } catch (error) {
      if (!interrupted.aborted) throw error;
    }
  });
}

function campaign(invocation: Invocation, name: string, proposal: string): Promise<number> {
  return withOwner(invocation, { ttl: TTL_S, grace: 0 }, async (session, context) => {
    const election = new Election(context.client, name);
    const signal = context.interrupted;
    const leadership = await election.campaign(session, rawBytes(proposal), { signal });
    warnOfLoss(invocation.io, leadership);
    await printAndHold(leadership, context, "elect: session expired");
  });
}

function runElect(invocation: Invocation): Promise<number> {
  const { args, flags } = invocation;
  const refuse = (text: string): never => {
    throw new ToolError(Exit.badArgs, text);
  };
  const [name, proposal] = args;
  if (name === undefined || args.length > 2) {
    return refuse("elect takes one election name argument and an optional proposal argument");
  }
  const election = fromByteString(name);
  if (flags.flag("listen")) {
    if (proposal !== undefined) refuse("proposal given but -l is set");
    return observe(invocation, election);
  }
  if (proposal === undefined) return refuse("no proposal argument but -l not set");
  return campaign(invocation, election, proposal);
}

/** The command `elect`. */
export const ELECT: Command = {
  name: "elect",
  args: "<election-name> [proposal]",
  summary: "Campaigns in an election, or observes its leader",
  group: "Concurrency commands",
  flags: [
    {
      name: "listen",
      short: "l",
      type: "bool",
      fallback: "false",
      usage: "observe the leader without campaigning",
    },
  ],
  run: runElect,
};
