import { extension } from "../../common/command-tree.ts";
import type { Command, Invocation } from "../io.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { isSerializable } from "./get.ts";
import {
  MEMBER_ADD,
  MEMBER_DEMOTE,
  MEMBER_PROMOTE,
  MEMBER_REMOVE,
  MEMBER_UPDATE,
} from "../member/changes.ts";
import { errorText, withSession } from "./session.ts";

/** etcdctl's error for a bad `--consistency` always shows the default of `get`'s flag. */
const SHOWN_CONSISTENCY = "l";

async function runList(invocation: Invocation): Promise<number> {
  const given = invocation.flags.text("consistency");
  const serializable = isSerializable(given, SHOWN_CONSISTENCY);
  return withSession(invocation, async ({ printer, timeoutMs, client }) => {
    try {
      printer.memberList(await (await client()).cluster.memberList({ serializable, timeoutMs }));
    } catch (error) {
      if (error instanceof ToolError) throw error;
      throw new ToolError(Exit.error, errorText(error), { cause: error });
    }
    return Exit.ok;
  });
}

/** The group of commands `member`. */
export const MEMBER: Command = {
  name: "member",
  summary: "Commands about the cluster's members",
  group: "Cluster maintenance commands",
  children: [
    MEMBER_ADD,
    MEMBER_DEMOTE,
    {
      name: "list",
      summary: "Shows the members",
      flags: [
        { name: "consistency", type: "string", fallback: "l", usage: "l (newest) or s (stale)" },
      ],
      run: runList,
    },
    MEMBER_PROMOTE,
    extension("provision", async () => (await import("../folder/provision.ts")).PROVISION),
    MEMBER_REMOVE,
    MEMBER_UPDATE,
  ],
};
