import { type Client, EtcdError, GrpcCode, type Member } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { lossyText, toByteString } from "../../../base/text.ts";
import { decodedEnvironment } from "../command/environment.ts";
import { errorText, type Session, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { unsupported } from "../print/printer.ts";
import type { FlagReport } from "../../server/flags/report.ts";
import {
  type DirectoryReport,
  etcdReleaseIn,
  type MemberFacts,
  migrationPlan,
} from "./migration-plan.ts";
import { hasV2Store, isBefore } from "../../../base/old-etcd.ts";
import { parseEndpoint } from "../../../client/transport/endpoint.ts";
import { sendHttp } from "../../../programs/common/http-client.ts";
import { directoryObstacle } from "../../utl/old-directory.ts";
import { asUtl } from "./offline.ts";

const SHARDED =
  "etcd cannot take over the members of a sharded cluster; " +
  "save a snapshot, and restore it with etcdutl";

/** A listing of the top level of a v2 store. The server reads no larger store either. */
const LISTING_BYTES_MAX = 16 * 1024 * 1024;
/** Where Skein stores the keys of the v2 API (docs/design/programs.md#the-v2-api). */
const V2_PREFIX = "/skein/v2/";
/** A path of the v2 API whose reply is short. */
const V2_PROBE = "/v2/stats/self";

function httpGet(url: string, path: string, session: Session): ReturnType<typeof sendHttp> {
  const { tls } = session.clientOptions;
  return sendHttp(parseEndpoint(url, false), {
    path,
    tls: typeof tls === "object" ? tls : undefined,
    signal: AbortSignal.timeout(session.timeoutMs),
    responseBytesMax: LISTING_BYTES_MAX,
  });
}

/** See `MemberFacts.ownV2`. @throws Error if the member does not answer. */
async function ownV2Of(
  { clientURLs }: Member,
  isSkein: boolean,
  session: Session,
): Promise<MemberFacts["ownV2"]> {
  // Every reply of the v2 API has this header, also one that refuses the caller.
  const reply = isSkein && (await httpGet(clientURLs[0], V2_PROBE, session).catch(() => null));
  if (reply && reply.headers["x-etcd-cluster-id"] !== undefined) return "served";
  const { kv } = await session.client(clientURLs);
  const { timeoutMs } = session;
  const query = { prefix: true, countOnly: true, serializable: true, timeoutMs };
  const { count } = await kv.range(V2_PREFIX, query);
  return count > 0 ? "stored" : null;
}

/** See `MemberFacts.v2Paths`. @throws Error if the member does not answer. */
async function v2PathsAt(url: string, session: Session): Promise<string[] | null> {
  const get = (path: string) => httpGet(url, path, session);
  // With --listen-client-http-urls, this URL speaks only gRPC.
  const keys = await get("/v2/keys").catch(() => null);
  if (keys?.headers["x-etcd-cluster-id"] === undefined) return null;
  const users = await get("/v2/auth/users");
  const roles = await get("/v2/auth/roles");
  // v2 authentication is on, which needs this user.
  if (users.status === 401) return ["/2/users/root"];
  const found: {
    node?: { nodes?: { key: string }[] };
    users?: { user: string }[] | null;
    roles?: { role: string }[] | null;
  } = Object.assign({}, ...[keys, users, roles].map(({ body }) => JSON.parse(String(body))));
  // The role root is built in, and not stored.
  const storedRoles = (found.roles ?? []).filter(({ role }) => role !== "root");
  return [
    ...(found.node?.nodes ?? []).map(({ key }) => `/1${key}`).sort(),
    ...(found.users ?? []).map(({ user }) => `/2/users/${user}`),
    ...storedRoles.map(({ role }) => `/2/roles/${role}`),
  ];
}

async function inspectDirectory(invocation: Invocation): Promise<DirectoryReport | null> {
  const path = lossyText(invocation.flags.text("data-dir"));
  if (path === "") return null;
  const obstacle = await asUtl(invocation, (offline) =>
    Promise.resolve(directoryObstacle(offline)),
  );
  return { path, obstacle };
}

async function inspectFlags({ args, io }: Invocation): Promise<FlagReport | null> {
  if (args.length === 0) return null;
  const { checkFlags } = await import("../../server/flags/report.ts");
  // The server also gets its arguments with U+FFFD for invalid bytes, and then refuses them.
  return checkFlags(args.map(lossyText), decodedEnvironment(io));
}

function backToOf({ flags }: Invocation): string | null {
  const text = flags.text("back-to");
  if (text === "") return null;
  const release = etcdReleaseIn(text);
  if (release !== null) return /\d+\.\d+\.\d+/u.exec(text.split(":").at(-1)!)?.[0] ?? release;
  const wanted = "a version of etcd from 3.4 to 3.7, or an image with such a tag";
  throw new ToolError(Exit.badArgs, `--back-to needs ${wanted}, not "${text}"`);
}

/** etcd 3.5 and 3.6 store and list any bytes as a name. Our decoder then refuses the list. */
async function hasInvalidNames({ auth }: Client, timeoutMs: number): Promise<boolean> {
  try {
    await Promise.all([auth.userList({ timeoutMs }), auth.roleList({ timeoutMs })]);
    return false;
  } catch (error) {
    if (errorText(error).includes("invalid UTF-8")) return true;
    throw error;
  }
}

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
    const canListNames = settings === null && status.errors.length === 0;
    if (canListNames && (await hasInvalidNames(client, timeoutMs))) {
      return "The cluster has a user or a role whose name is not UTF-8. Delete it with etcdctl.";
    }
    // etcd 3.4 has no such call, and later ones need a leader for it.
    const hasAuthStatus = !isBefore(status.version, "3.5") && status.errors.length === 0;
    const auth = hasAuthStatus ? await client.auth.status({ timeoutMs }) : null;
    return {
      name,
      version: status.version,
      storageVersion: status.storageVersion,
      isLeader: status.leader === status.header.memberId,
      isDowngrading: status.downgradeInfo?.enabled ?? false,
      hasAuth: auth?.enabled ?? false,
      authRevision: auth?.authRevision ?? null,
      errors: status.errors,
      features: settings?.features ?? null,
      v2Paths: hasV2Store(status.version) ? await v2PathsAt(clientURLs[0], session) : null,
      ownV2: await ownV2Of(member, settings !== null, session),
    };
  } catch (error) {
    const reason = lossyText(errorText(error));
    return `Cannot inspect ${name} at ${clientURLs.join(",")}: ${reason}. Check that it runs.`;
  }
}

function runPlan(invocation: Invocation): Promise<number> {
  const { flags, io } = invocation;
  const backTo = backToOf(invocation);
  return withSession(invocation, async (session) => {
    if (flags.text("write-out") !== "simple") unsupported(flags.text("write-out"));
    const { cluster, shards } = await session.client();
    const { members } = await cluster
      .memberList({ timeoutMs: session.timeoutMs, serializable: true })
      .catch((error: unknown) => {
        throw new ToolError(Exit.error, errorText(error), { cause: error });
      });
    // etcd has no such method. The inspection reports other failures.
    const status = await shards.status({ timeoutMs: session.timeoutMs }).catch(() => null);
    if (status !== null && status.shardCount > 0) throw new ToolError(Exit.error, SHARDED);
    const reports = await Promise.all(members.map((each) => inspect(session, each)));
    const plan = migrationPlan(
      reports,
      await inspectDirectory(invocation),
      await inspectFlags(invocation),
      backTo,
    );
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
      args: "[-- etcd <flags of a member>]",
      summary: "Shows how to migrate to Skein and back, and any blockers",
      flags: [
        {
          name: "back-to",
          type: "string",
          fallback: "",
          usage: "also check that this version or image of etcd can take over now, such as 3.6",
        },
        {
          name: "data-dir",
          type: "string",
          fallback: "",
          usage:
            "also check this data directory of etcd 3.4 or 3.5 for v2 data, as the server does",
        },
        { name: "wal-dir", type: "string", fallback: "", usage: "that member's --wal-dir, if any" },
      ],
      run: runPlan,
    },
  ],
};
