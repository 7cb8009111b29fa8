import { goDuration } from "../../../base/go/go-text.ts";
import { toByteString } from "../../../base/text.ts";
import type { Client, EtcdError, Member } from "../../../client/index.ts";
import type { Command, Invocation, Io } from "../io.ts";
import { refuseProxy } from "../../../doctor/node/examiner.ts";
import { CLUSTER_FLAG } from "../command/global-flags.ts";
import { errorText, type Session, withErrorTexts, withSession } from "../command/session.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { KEY_FLAGS } from "../../common/key-flags.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { defragmentInTurn, type DefragTarget, RECOVERY_MS_MAX } from "./rolling-defrag.ts";

/** A long `--command-timeout` is meant for the work, not for finding out that a member is down. */
const PROBE_MS = 5000;

async function defragment(io: Io, client: Client, endpoint: string, timeoutMs: number) {
  const startMs = io.nowMs();
  const took = (): string => goDuration(io.nowMs() - startMs);
  try {
    const work = client.maintenance.defragment({ timeoutMs });
    await new ProgressBar(io).during(`defragmenting ${endpoint}`, work);
    io.out(`Finished defragmenting etcd member[${endpoint}]. took ${took()}\n`);
    return true;
  } catch (error) {
    const member = `Failed to defragment etcd member[${endpoint}]`;
    io.err(`${member}. took ${took()}. (${errorText(error)})\n`);
    return false;
  }
}

function statusOf(client: Client) {
  return client.maintenance.status({ timeoutMs: PROBE_MS }).catch(() => null);
}

/** A client for each endpoint that answers, by the id of its member. */
async function clientsById(session: Session, endpoints: readonly string[]) {
  const entries = endpoints.map(async (endpoint) => {
    const client = await session.client([endpoint], { logsInNow: false });
    return [(await statusOf(client))?.header.memberId, client] as const;
  });
  return new Map(await Promise.all(entries));
}

function targetOf(
  io: Io,
  member: Member,
  client: Client | undefined,
  timeoutMs: number,
): DefragTarget {
  const name = toByteString(member.clientURLs[0]!);
  // An etcd learner serves only serializable reads.
  const read = { countOnly: true, serializable: member.isLearner, timeoutMs: PROBE_MS };
  return {
    name,
    async position() {
      const status = client && (await statusOf(client));
      if (!status) return null;
      const { leader, raftIndex: committed, raftAppliedIndex: applied } = status;
      return { isLeader: leader === member.id, committed, applied };
    },
    servesReads: async () =>
      client !== undefined &&
      client.kv.range("health", read).then(
        () => true,
        (error: EtcdError) => error.code === "PermissionDenied",
      ),
    defragment: () => defragment(io, client!, name, timeoutMs),
  };
}

async function defragCluster({ io, flags }: Invocation, session: Session): Promise<boolean> {
  const { members } = await session
    .client()
    .then(({ cluster }) => cluster.memberList({ serializable: true, timeoutMs: session.timeoutMs }))
    .catch((error: unknown) => {
      const text = "failed to fetch endpoints from etcd cluster member list";
      throw new ToolError(Exit.error, `${text}: ${errorText(error)}`);
    });
  await withErrorTexts(async () => refuseProxy(members));
  const started = members.filter(({ clientURLs }) => clientURLs.length > 0);
  // A given endpoint may work where the advertised URLs do not.
  const given = await clientsById(session, session.endpoints);
  const urls = started.flatMap(({ id, clientURLs }) => (given.has(id) ? [] : clientURLs));
  const others = await clientsById(session, urls.map(toByteString));
  // etcd would go on after the default time-out, and only the outcome would be lost.
  const timeoutMs = flags.changed("command-timeout") ? session.timeoutMs : RECOVERY_MS_MAX;
  const targets = started.map((member) =>
    targetOf(io, member, given.get(member.id) ?? others.get(member.id), timeoutMs),
  );
  return defragmentInTurn(targets, io);
}

/** Defragments the endpoints in sequence, because an etcd member blocks requests meanwhile. */
async function runDefrag(invocation: Invocation): Promise<number> {
  const { io, flags } = invocation;
  if (flags.text("data-dir") !== "")
    return (await import("./offline.ts")).defragOffline(invocation);
  return withSession(invocation, async (session) => {
    if (flags.flag("cluster")) {
      return (await defragCluster(invocation, session)) ? Exit.ok : Exit.error;
    }
    let exit: Exit = Exit.ok;
    for (const endpoint of session.endpoints) {
      const client = await session.client([endpoint]);
      if (!(await defragment(io, client, endpoint, session.timeoutMs))) exit = Exit.error;
      client.close();
    }
    return exit;
  });
}

/** The command `defrag`. */
export const DEFRAG: Command = {
  name: "defrag",
  summary: "Returns free space in members' databases to the file system",
  group: "Cluster maintenance commands",
  argsMax: 0,
  flags: [
    { ...CLUSTER_FLAG, usage: "all members in turn, the leader last; waits for each to catch up" },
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
