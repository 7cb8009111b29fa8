/** The state of the cluster, and the heartbeat that keeps all views live. */
import { signal } from "@preact/signals";
import { hexId } from "../lib/i18n.ts";
import { call, Code, hasCode, type Header, needsLogin } from "./gateway.ts";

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
  readonly status?: Status;
}

/**
 * Views reload when the revision changes. Unlike a watch, this costs the same at any write rate,
 * and holds none of the browser's six connections.
 */
const HEARTBEAT_MS = 1000;
const HEARTBEAT_TIMEOUT_MS = 8000;

/** The status of the member that served the page; null until the first response. */
export const status = signal<Status | null>(null);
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

export async function heartbeat(): Promise<void> {
  if (!needsLogin.peek() && (isVisible.peek() || status.peek() === null)) {
    try {
      const next = await call<Status>("maintenance/status", {}, HEARTBEAT_TIMEOUT_MS);
      if (isOtherHistory(status.peek()?.header ?? next.header, next.header)) location.reload();
      status.value = next;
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

/** Sorted by name. */
export async function memberStatuses(): Promise<MemberStatus[]> {
  const { members } = await call<{ members: MemberStatus[] }>("skein/members/statuses");
  return members.sort((a, b) => memberName(a.member).localeCompare(memberName(b.member)));
}

/** The raised alarms. The Alarm call would need a quorum, and write to the log. */
export function alarmsOf({ errors = [] }: Status): { memberID: string; alarm: string }[] {
  return errors.flatMap((text) => {
    const [, memberID = "0", alarm] = /^(?:memberID:(\d+) )?alarm:(\w+)/.exec(text) ?? [];
    return alarm === undefined ? [] : [{ memberID, alarm }];
  });
}

/** Skein's own reasons why a member refuses requests, each as "NAME: cause and remedy". */
export function refusalsOf(member: Status | undefined): string[] {
  return (member?.errors ?? []).filter((text) => /^[A-Z_]+: /u.test(text));
}
