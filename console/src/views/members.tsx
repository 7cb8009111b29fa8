import type { ComponentChildren } from "preact";
import { quoted } from "../../../src/base/terminal/shell.ts";
import {
  isConnected,
  type Member,
  memberName,
  type MemberStatus,
  memberStatuses,
  status,
} from "../api/cluster.ts";
import { isSkeinctl } from "../api/server.ts";
import { hexId, size, t } from "../lib/i18n.ts";
import { useQuery } from "../ui/hooks.ts";
import { Badge, Loaded, Meter, Table } from "../ui/parts.tsx";

/** Above this part of the quota, there is little time left to compact and defragment. */
const QUOTA_WARNING_FRACTION = 0.8;

/** The cluster learns a member's name only when it starts. Until then, the browser keeps it. */
export function rememberName({ ID }: Member, name: string): void {
  localStorage.setItem(`skein.member.${ID}`, name);
}

/** The member's name, or the one that it was given when this browser added it. */
export function plannedName(member: Member): string {
  return member.name ?? localStorage.getItem(`skein.member.${member.ID}`) ?? memberName(member);
}

/** True for an etcd member whose URL skeinctl cannot use, so that its state is unknown. */
export function isUnasked({ endpoint }: MemberStatus): boolean {
  return endpoint === "";
}

/** True for a member that has not started, or that was asked and has not answered. */
export function isDown(each: MemberStatus): boolean {
  return each.member.name === undefined || (!each.reachable && !isUnasked(each));
}

/** Why `members` could not commit anything; null if a majority of their voters may be running. */
export function quorumProblem(members: readonly MemberStatus[]): string | null {
  const voters = members.filter(({ member }) => !member.isLearner);
  const running = voters.filter((each) => !isDown(each)).length;
  if (2 * running > voters.length) return null;
  return t("The cluster would stop: {running} of {voters} voters would be running.", {
    running,
    voters: voters.length,
  });
}

/** Says how to reach the other members, if the page was served by one of several. */
export function ConsoleCommand({ members }: { members: readonly MemberStatus[] }) {
  if (isSkeinctl.value || members.length < 2) return null;
  const urls = members.flatMap(({ member }) => member.clientURLs ?? []);
  return (
    <>
      <p>{t("This page can reach only the member that served it. To reach all members, run:")}</p>
      <pre class="value" tabIndex={0}>
        skeinctl console --endpoints {quoted(urls.join())}
      </pre>
    </>
  );
}

function isFull({ status: own }: MemberStatus): boolean {
  const quota = Number(own?.dbSizeQuota ?? 0);
  return quota > 0 && Number(own?.dbSize) / quota > QUOTA_WARNING_FRACTION;
}

/** Names the members that would raise the alarm NOSPACE again. */
export function FullMembers() {
  const show = (members: readonly MemberStatus[]) => {
    const names = members
      .filter(isFull)
      .map(({ member }) => memberName(member))
      .join(", ");
    if (names === "") return null;
    return (
      <>
        <strong>
          {t("Still at or near the quota: {names}. Compact and defragment first.", { names })}
        </strong>
        <ConsoleCommand members={members} />
      </>
    );
  };
  return <Loaded query={useQuery(memberStatuses, [])}>{show}</Loaded>;
}

function Role(each: MemberStatus) {
  const { member, reachable } = each;
  if (member.name === undefined) return <Badge tone="warn">{t("Not started")}</Badge>;
  if (!isConnected.value) return <Badge>{t("Unknown")}</Badge>;
  if (isDown(each)) return <Badge tone="bad">{t("Unreachable")}</Badge>;
  if (member.ID === status.value?.leader) return <Badge tone="accent">{t("Leader")}</Badge>;
  if (!reachable) return <Badge>{t("Unknown")}</Badge>;
  return <Badge>{member.isLearner ? t("Learner") : t("Follower")}</Badge>;
}

function Database(each: MemberStatus) {
  const { status: own } = each;
  if (isUnasked(each)) return <small class="muted">{t("Not reached through --endpoints")}</small>;
  if (own === undefined) return <>–</>;
  // etcd 3.5 does not report its quota.
  if (own.dbSizeQuota === undefined) return <>{size(Number(own.dbSize))}</>;
  const bytes = Number(own.dbSize);
  const quota = Number(own.dbSizeQuota);
  return (
    <>
      {size(bytes)} <span class="muted">/ {quota > 0 ? size(quota) : "∞"}</span>
      {quota > 0 && (
        <Meter
          fraction={bytes / quota}
          tone={bytes / quota > QUOTA_WARNING_FRACTION ? "bad" : "accent"}
        />
      )}
    </>
  );
}

/** In a narrow column, a URL breaks before its host or its port, and not inside a number. */
function Urls({ urls }: { urls: readonly string[] }) {
  const parts = urls.join(" ").split(/(?<=\/\/)|(?=:\d)/);
  return <>{parts.flatMap((part) => [part, <wbr />])}</>;
}

export function MemberTable(props: {
  members: readonly MemberStatus[];
  actions?: (member: MemberStatus) => ComponentChildren;
}) {
  const { members, actions } = props;
  const committed = Math.max(...members.map((each) => Number(each.status?.raftIndex ?? 0)));
  const head = [t("Member"), t("Role"), t("Client URLs"), `>${t("Lag")}`, t("Database size")];
  return (
    <Table head={actions ? [...head, ""] : [...head, `>${t("In use")}`]}>
      {members.map((each) => {
        const { member, status: own } = each;
        const lag = committed - Number(own?.raftAppliedIndex ?? 0);
        return (
          <tr key={member.ID}>
            <td class="nowrap">
              <span class="member-name">
                <strong>{plannedName(member)}</strong>{" "}
                {member.ID === status.value?.header.member_id && (
                  <small class="muted">{t("this member")}</small>
                )}
              </span>
              <small class="mono muted line">{hexId(member.ID)}</small>
              {each.skein_version && <small class="muted line">Skein {each.skein_version}</small>}
            </td>
            <td>
              <Role {...each} />
            </td>
            <td class="mono">
              {!member.clientURLs && <small class="muted line">{t("Peer URLs")}</small>}
              <Urls urls={member.clientURLs ?? member.peerURLs ?? []} />
            </td>
            <td class="right nowrap">{own ? t("{lag|entry|entries}", { lag }) : "–"}</td>
            <td class="nowrap">
              <Database {...each} />
            </td>
            <td class="right">
              {actions ? actions(each) : own ? size(Number(own.dbSizeInUse)) : "–"}
            </td>
          </tr>
        );
      })}
    </Table>
  );
}
