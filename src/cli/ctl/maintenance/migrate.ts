import { EtcdError, GrpcCode, type Member } from "../../../client/index.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import { fromByteString, toByteString } from "../../../base/go/go-text.ts";
import { errorText, type Session, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { unsupported } from "../print/printer.ts";
import { type MemberFacts, migrationPlan } from "./migration-plan.ts";

const SHARDED =
  "etcd cannot take over the members of a sharded cluster; " +
  "save a snapshot, and restore it with etcdutl";

/** Returns the facts about a member, or why it could not be inspected. */
async function inspect(session: Session, member: Member): Promise<MemberFacts | string> {
  const { name, clientURLs } = member;
  const { timeoutMs } = session;
  if (clientURLs.length === 0) {
    return `The member at ${member.peerURLs.join(",")} has never started. Start it or remove it.`;
  }
  try {
    const client = await session.client(clientURLs);
    const status = await client.maintenance.status({ timeoutMs });
    if (status.isLearner) return `${name} is a learner. Promote it or remove it.`;
    // Skein reports etcd's version, so only its own service tells them apart.
    const settings = await client.settings
      .get({ timeoutMs, serializable: true })
      .catch((error: unknown) => {
        if (error instanceof EtcdError && error.grpcCode === GrpcCode.unimplemented) return null;
        throw error;
      });
    return {
      name,
      version: status.version,
      storageVersion: status.storageVersion,
      isLeader: status.leader === status.header.memberId,
      isDowngrading: status.downgradeInfo?.enabled ?? false,
      errors: status.errors,
      features: settings?.features ?? null,
    };
  } catch (error) {
    const reason = fromByteString(errorText(error));
    return `Cannot inspect ${name} at ${clientURLs.join(",")}: ${reason}. Check that it runs.`;
  }
}

function runPlan(invocation: Invocation): Promise<number> {
  const { args, flags, io } = invocation;
  if (args.length > 0) throw new ToolError(Exit.badArgs, "migrate plan accepts no arguments");
  return withSession(invocation, async (session) => {
    if (flags.text("write-out") !== "simple") unsupported(flags.text("write-out"));
    const { cluster, shards } = await session.client();
    const { members } = await cluster
      .memberList({ timeoutMs: session.timeoutMs, serializable: true })
      .catch((error: unknown) => {
        throw new ToolError(Exit.error, errorText(error));
      });
    // etcd has no such method. The inspection reports other failures.
    const status = await shards.status({ timeoutMs: session.timeoutMs }).catch(() => null);
    if (status !== null && status.shardCount > 0) throw new ToolError(Exit.error, SHARDED);
    const plan = migrationPlan(await Promise.all(members.map((each) => inspect(session, each))));
    io.out(toByteString(plan.text));
    return plan.isBlocked ? Exit.error : Exit.ok;
  });
}

/** The command `migrate plan`. It only reads. */
export const MIGRATE: Command = {
  name: "migrate",
  summary: "Commands about moving between etcd and Skein",
  group: "Cluster maintenance commands",
  children: [
    {
      name: "plan",
      summary: "Shows the steps to Skein and back, and what blocks them",
      run: runPlan,
    },
  ],
};
