// `/v2/members`, `/v2/machines`, `/v2/stats/self` and `/v2/stats/leader`, from the Cluster API.

import { trimAscii } from "../../base/text.ts";
import { isTokenError } from "../../client/errors.ts";
import { type Member, ops } from "../../client/index.ts";
import { errorReply, jsonReply, textReply } from "../../wire/http1/reply.ts";
import type { HttpReply, HttpRequest } from "../../platform/http.ts";
import { HttpError } from "../../edge/http/exchange.ts";
import { jsonLine } from "./json.ts";
import { type Access, hasCode } from "./snapshot.ts";

const NO_CONTENT: HttpReply = { status: 204, headers: [], body: "" };

/** One request about the cluster. */
export interface ClusterRequest extends Access {
  readonly http: HttpRequest;
  readonly body: string;
  /** Replaces the client URLs of all members; null to report their own. */
  readonly clientUrls: readonly string[] | null;
}

function memberJson({ clientUrls }: ClusterRequest, member: Member): object {
  const { id, name, peerURLs } = member;
  const clientURLs = name === "" ? [] : (clientUrls ?? member.clientURLs);
  return { id: id.toString(16), name, peerURLs, clientURLs };
}

async function list({ client, options }: Access): Promise<readonly Member[]> {
  const { members } = await client.cluster.memberList({ ...options, serializable: true });
  return members.toSorted((a, b) => (a.id < b.id ? -1 : 1));
}

/** `/v2/machines`. */
export async function machines(request: ClusterRequest): Promise<HttpReply> {
  const urls = request.clientUrls ?? (await list(request)).flatMap((each) => each.clientURLs);
  return textReply(urls.toSorted().join(", "));
}

/** `/v2/members`, and `/v2/members/NAME` if `name` is not empty. @throws HttpError */
export async function members(request: ClusterRequest, name: string): Promise<HttpReply> {
  const { client, options, http } = request;
  if (http.method === "GET") return jsonReply(200, jsonLine(await describe(request, name)));
  await checkToken(request);
  try {
    if (http.method === "POST") {
      const { member } = await client.cluster.memberAdd(peerUrlsOf(request), options);
      return jsonReply(201, jsonLine(memberJson(request, member)));
    }
    if (name === "") return errorReply(405, "Method Not Allowed");
    if (!/^[0-9a-f]{1,16}$/i.test(name)) throw new HttpError(404, `No such member: ${name}`);
    const id = BigInt(`0x${name}`);
    if (http.method === "DELETE") await client.cluster.memberRemove(id, options);
    else await client.cluster.memberUpdate(id, peerUrlsOf(request), options);
    return NO_CONTENT;
  } catch (error) {
    if (hasCode(error, "MemberNotFound")) throw new HttpError(404, `No such member: ${name}`);
    if (hasCode(error, "PeerURLExist")) throw new HttpError(409, "membership: peerURL exists");
    if (hasCode(error, "MemberExist")) throw new HttpError(409, "membership: ID exists");
    if (hasCode(error, "MemberBadURLs")) throw new HttpError(400, (error as Error).message);
    throw error;
  }
}

/**
 * A JWT still changes members after its user's password has changed, but it reads no keys. Without
 * this read, the old password would go on working through the token that was cached for it.
 */
async function checkToken({ client, options }: Access): Promise<void> {
  try {
    await client.kv.runTxn({ failure: [ops.get("/", { serializable: true })] }, options);
  } catch (error) {
    // The change of members gives its own answer, and may be the remedy for another error.
    if (isTokenError(error)) throw error;
  }
}

async function describe(request: ClusterRequest, name: string): Promise<object> {
  if (name !== "" && name !== "leader") throw new HttpError(404, "Not found");
  const all = await list(request);
  if (name === "") return { members: all.map((member) => memberJson(request, member)) };
  const status = await request.client.maintenance.status(request.options);
  const leader = all.find(({ id }) => id === status.leader);
  if (leader === undefined) throw new HttpError(503, "During election");
  return memberJson(request, leader);
}

function peerUrlsOf({ http, body }: ClusterRequest): string[] {
  const type = trimAscii((http.headers.get("content-type") ?? "").split(";")[0]!).toLowerCase();
  if (type !== "application/json") {
    throw new HttpError(415, `Bad Content-Type ${type}, accept application/json`);
  }
  let urls: unknown;
  try {
    // Go matches the names of fields without regard to case.
    urls = Object.entries(JSON.parse(body) as object).find(([key]) => /^peerURLs$/i.test(key))?.[1];
  } catch (error) {
    throw new HttpError(400, (error as Error).message);
  }
  if (Array.isArray(urls) && urls.length > 0 && urls.every((url) => typeof url === "string")) {
    return urls;
  }
  throw new HttpError(400, "no valid URLs given");
}

/** `/v2/stats/self`. The v3 API has no traffic counts, so they are 0. Times are Unix ms. */
export async function selfStats(
  request: ClusterRequest,
  since: { readonly startMs: number; leaderMs(leader: bigint): number; readonly nowMs: number },
): Promise<HttpReply> {
  const { header, leader } = await request.client.maintenance.status(request.options);
  const leaderMs = since.leaderMs(leader);
  const stats = {
    name: (await list(request)).find(({ id }) => id === header.memberId)?.name ?? "",
    id: header.memberId.toString(16),
    state: leader === header.memberId ? "StateLeader" : "StateFollower",
    startTime: new Date(since.startMs),
    leaderInfo: {
      leader: leader === 0n ? "" : leader.toString(16),
      uptime: `${Math.max(0, Math.floor(since.nowMs - leaderMs)) / 1000}s`,
      startTime: new Date(leaderMs),
    },
    recvAppendRequestCnt: 0,
    sendAppendRequestCnt: 0,
  };
  return jsonReply(200, JSON.stringify(stats));
}

/** `/v2/stats/leader`, with 0 for latencies and counts. A proxy always answers for the leader. */
export async function leaderStats(request: ClusterRequest): Promise<HttpReply> {
  const { header, leader } = await request.client.maintenance.status(request.options);
  if (leader === 0n || (request.clientUrls === null && leader !== header.memberId)) {
    throw new HttpError(403, "not current leader");
  }
  const latency = { current: 0, average: 0, standardDeviation: 0, minimum: 0, maximum: 0 };
  const others = (await list(request)).filter(({ id }) => id !== leader);
  const followers = Object.fromEntries(
    others.map(({ id }) => [id.toString(16), { latency, counts: { fail: 0, success: 0 } }]),
  );
  return jsonReply(200, JSON.stringify({ leader: leader.toString(16), followers }));
}
