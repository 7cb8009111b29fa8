import { goDuration } from "../../../base/go/go-text.ts";
import type { Command, Invocation } from "../io.ts";
import { CLUSTER_FLAG, endpointsOf } from "../command/endpoint.ts";
import { errorText, withSession } from "../command/session.ts";
import { Exit } from "../../common/exit.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { ProgressBar } from "../../common/progress.ts";

/** Defragments the endpoints in sequence, because an etcd member blocks requests meanwhile. */
async function runDefrag(invocation: Invocation): Promise<number> {
  const { io, flags } = invocation;
  if (flags.text("data-dir") !== "")
    return (await import("./offline.ts")).defragOffline(invocation);
  return withSession(invocation, async (session) => {
    const { timeoutMs } = session;
    let exit: Exit = Exit.ok;
    for (const endpoint of await endpointsOf(invocation, session)) {
      const client = await session.client([endpoint]);
      const startMs = io.nowMs();
      const took = (): string => goDuration(io.nowMs() - startMs);
      try {
        const work = client.maintenance.defragment({ timeoutMs });
        await new ProgressBar(io).during(`defragmenting ${endpoint}`, work);
        io.out(`Finished defragmenting etcd member[${endpoint}]. took ${took()}\n`);
      } catch (error) {
        const member = `Failed to defragment etcd member[${endpoint}]`;
        io.err(`${member}. took ${took()}. (${errorText(error)})\n`);
        exit = Exit.error;
      }
      client.close();
    }
    return exit;
  });
}

/** The command `defrag`. */
export const DEFRAG: Command = {
  name: "defrag",
  summary: "Gives free space of members' databases back to the file system",
  group: "Cluster maintenance commands",
  flags: [
    CLUSTER_FLAG,
    {
      name: "data-dir",
      type: "string",
      fallback: "",
      usage: "defragment this directory of a stopped member, as skeinutl does",
    },
    ...KEY_FLAGS,
  ],
  run: runDefrag,
};
