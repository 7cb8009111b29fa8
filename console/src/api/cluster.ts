/** The state of the cluster, and the heartbeat that keeps all views live. */
import { signal } from "@preact/signals";
import { hexId } from "../lib/i18n.ts";
import { isErrorNamed } from "../../../src/wire/grpc/error-names.ts";
import { call, Code, consoleRoute, hasCode, type Header, mapCalls, needsLogin } from "./gateway.ts";
import { isSkeinctl, type Server, server } from "./server.ts";

export interface Status {
  readonly header: Header;
  readonly version: string;
  readonly leader?: string;
  readonly raftTerm?: string;
  readonly raftIndex?: string;
  readonly raftAppliedIndex?: string;
  readonly dbSize?: string;
  readonly dbSizeInUse?: string;
  readonly dbSizeQuota?: string;
  readonly errors?: readonly string[];
}

export interface Member {
  readonly ID: string;
  readonly name?: string;
  readonly peerURLs?: readonly string[];
  readonly clientURLs?: readonly string[];
  readonly isLearner?: boolean;
}

export interface MemberStatus {
  readonly member: Member;
  readonly reachable?: boolean;
  /** Absent if the member is not reachable, or runs etcd. */
  readonly status?: Status | undefined;
  /** Absent if the member does not tell it. */
  readonly skein_version?: string;
  /** With etcd: the endpoint at which skeinctl reaches the member; empty if there is none. */
  readonly endpoint?: string;
}

/**
 * Views reload when the revision changes. Unlike a watch, this costs the same at any write rate,
 * and holds none of the browser's six connections.
 */
const HEARTBEAT_MS = 1000;
const HEARTBEAT_TIMEOUT_MS = 8000;
/** An endpoint that takes longer to tell its status counts as unreachable. */
const ENDPOINT_TIMEOUT_MS = 3000;

/** The status of the member that served the page; null until the first response. */
export const status = signal<Status | null>(null);
/** Some releases of etcd tell their status only to root. */
export const statusDenial = signal<Error | null>(null);
export const isConnected = signal(true);
/** Why the heartbeat fails, if the member or a proxy said so. */
export const refusal = signal("");
/** A hidden tab makes no calls. */
export const isVisible = signal(!document.hidden);
document.addEventListener("visibilitychange", () => (isVisible.value = !document.hidden));

/** True after a restore or a fresh start. Views rely on revisions that only grow. */
function isOtherHistory(before: Header, now: Header): boolean {
  if (now.cluster_id !== before.cluster_id) return true;
  return now.member_id === before.member_id && Number(now.revision) < Number(before.revision);
}

async function readStatus(): Promise<void> {
  try {
    const next = await call<Status>("maintenance/status", {}, HEARTBEAT_TIMEOUT_MS);
    if (isOtherHistory(status.peek()?.header ?? next.header, next.header)) location.reload();
    const hasMoved = (status.peek() ?? next).header.member_id !== next.header.member_id;
    if (hasMoved && isSkeinctl.peek()) {
      const { endpoints = [] } = await consoleRoute<Server>("server");
      server.value = { ...server.peek(), endpoints };
    }
    status.value = next;
  } catch (error) {
    if (!(error instanceof Error) || !isErrorNamed(error, "PermissionDenied")) throw error;
    // Every user may ask for a lease that does not exist, and the answer has the revision.
    await call("lease/timetolive", {}, HEARTBEAT_TIMEOUT_MS);
    statusDenial.value ??= error;
    status.value = null;
  }
}

export async function heartbeat(): Promise<void> {
  if (!needsLogin.peek() && (isVisible.peek() || server.peek() === null)) {
    try {
      server.value ??= await consoleRoute<Server>("server");
      await readStatus();
      isConnected.value = true;
    } catch (error) {
      refusal.value = hasCode(error, Code.network) ? "" : (error as Error).message;
      isConnected.value = needsLogin.peek();
    }
  }
  setTimeout(() => void heartbeat(), HEARTBEAT_MS);
}

export function memberName({ name, ID }: Pick<Member, "name" | "ID">): string {
  return name ?? hexId(ID);
}

/** Calls a service that only Skein has. Null if this member lacks it. @throws ApiError */
export async function skeinCall<T>(path: string, request: object = {}): Promise<T | null> {
  try {
    return await call<T>(`skein/${path}`, request);
  } catch (error) {
    if (hasCode(error, Code.unimplemented)) return null;
    throw error;
  }
}

/** An etcd member does not report on the others, so skeinctl connects to each of them. */
export async function endpointStatuses(): Promise<MemberStatus[]> {
  const { members } = await call<{ members: Member[] }>("cluster/member/list");
  const hosts = await consoleRoute<string[]>("endpoints");
  const statuses = await mapCalls(hosts, (host) =>
    call<Status>("maintenance/status", {}, ENDPOINT_TIMEOUT_MS, host).catch(() => undefined),
  );
  return members.map((member) => {
    const found = statuses.findIndex((each) => each?.header.member_id === member.ID);
    if (found >= 0)
      return { member, endpoint: hosts[found]!, reachable: true, status: statuses[found] };
    const isSilent = (host: string, at: number) =>
      statuses[at] === undefined && member.clientURLs?.some((url) => url.endsWith(`//${host}`));
    // With authentication, an etcd learner cannot show skeinctl which cluster it is in.
    return { member, endpoint: (!member.isLearner && hosts.find(isSilent)) || "" };
  });
}

/** Sorted by name. */
export async function memberStatuses(): Promise<MemberStatus[]> {
  const answer = await skeinCall<{ members: MemberStatus[] }>("members/statuses");
  const members = answer?.members ?? (await endpointStatuses());
  return members.sort((a, b) => memberName(a.member).localeCompare(memberName(b.member)));
}

/** The raised alarms. The Alarm call would need a quorum, and write to the log. */
export function alarmsOf({ errors = [] }: Status): { memberID: string; alarm: string }[] {
  return errors.flatMap((text) => {
    const [, memberID = "0", alarm] = /^(?:memberID:(\d+)\s+)?alarm:(\w+)/.exec(text) ?? [];
    return alarm === undefined ? [] : [{ memberID, alarm }];
  });
}

/** Skein's own reasons why a member refuses requests, each as "NAME: cause and remedy". */
export function refusalsOf(member: Status | undefined): string[] {
  return (member?.errors ?? []).filter((text) => /^[A-Z_]+: /u.test(text));
}
