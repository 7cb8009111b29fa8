import type { Activity } from "../../../src/base/metrics/activity.ts";
import { diagnose } from "../../../src/doctor/diagnosis.ts";
import { type Facts, failuresTolerated, isHeard, isRunning } from "../../../src/doctor/facts.ts";
import type { Finding } from "../../../src/doctor/texts.ts";
import { backupStatus } from "../api/backup.ts";
import {
  alarmsOf,
  isConnected,
  memberName,
  type MemberStatus,
  memberStatuses,
  refusalsOf,
  status,
} from "../api/cluster.ts";
import { examine } from "../api/doctor.ts";
import { type FederationStatus, federationStatus } from "../api/federation.ts";
import { call, consoleRoute } from "../api/gateway.ts";
import { isReadOnly } from "../api/server.ts";
import { groupsOf, type ShardStatus, shardStatus } from "../api/shards.ts";
import { duration, hexId, number, size, t, type Text } from "../lib/i18n.ts";
import { link } from "../lib/route.ts";
import { openDialog } from "../ui/dialog.tsx";
import { useQuery } from "../ui/hooks.ts";
import { Badge, Card, Loaded, Notice, Page, Unavailable } from "../ui/parts.tsx";
import { Charts } from "./activity.tsx";
import { Findings, type FindingsProps, NoSpaceRemedy, NotChecked } from "./findings.tsx";
import { HashComparison, withHashes } from "./hashes.tsx";
import { ConsoleCommand, FullMembers, isDown, isUnasked, MemberTable } from "./members.tsx";
import { leaderless, ShardMap, ShardNotice } from "./shard-map.tsx";
import { SpacePicture, useSpace } from "./space.tsx";

const REFRESH_MS = 3000;
/** An examination reads the metrics of each member twice. */
const EXAMINE_MS = 5000;
const BACKUP_REFRESH_MS = 10_000;

const CORRUPT_REMEDY: Text =
  "Its data differs from the others'. Remove it, add it again without data, then disarm.";

/** The members that have one alarm. Writes fail until it is disarmed on all of them. */
function Alarm(props: {
  memberIds: readonly string[];
  alarm: string;
  member: string;
  doctor: FindingsProps | undefined;
}) {
  const { memberIds, alarm, member, doctor } = props;
  // CORRUPT without a member has another remedy, which a refusal or a finding gives.
  const isOfCluster = ["0", status.value?.header.cluster_id].includes(memberIds[0]);
  if (alarm === "CORRUPT" && isOfCluster) return null;
  const disarm = (): void =>
    openDialog({
      title: t("Disarm alarm"),
      loss: t("Remove the cause first, or the alarm will return."),
      body: alarm === "NOSPACE" && <FullMembers />,
      action: t("Disarm alarm"),
      submit: async () => {
        for (const memberID of memberIds)
          await call("maintenance/alarm", { action: "DEACTIVATE", memberID, alarm });
      },
    });
  return (
    <Notice
      tone="bad"
      title={t("Alarm {alarm} on {member}: writes are refused", { alarm, member })}
    >
      {alarm === "CORRUPT" && <p>{t(CORRUPT_REMEDY)}</p>}
      {alarm === "NOSPACE" && doctor && <NoSpaceRemedy {...doctor} />}
      <div class="tools">
        <a class="button" href={link("operations")}>
          {t("Operations")}
        </a>
        <button disabled={isReadOnly.value} onClick={disarm}>
          {t("Disarm alarm")}
        </button>
      </div>
    </Notice>
  );
}

/** One notice for NOSPACE. Each corrupt member is repaired, and so disarmed, on its own. */
function Alarms(props: { nameOf: (id: string) => string; doctor: FindingsProps | undefined }) {
  const groups = Map.groupBy(alarmsOf(status.value!), (each) =>
    each.alarm === "NOSPACE" ? each.alarm : each,
  );
  return [...groups.values()].map((same) => {
    const ids = same.map(({ memberID }) => memberID);
    const names = ids.map(props.nameOf).sort().join(", ");
    return <Alarm alarm={same[0]!.alarm} memberIds={ids} member={names} doctor={props.doctor} />;
  });
}

/** One notice for each reason, which names all the members that have it. */
function Refusals({ members }: { members: readonly MemberStatus[] }) {
  const texts = new Set(members.flatMap((each) => refusalsOf(each.status)));
  return [...texts].map((text) => {
    const refusing = members.filter((each) => refusalsOf(each.status).includes(text));
    const names = refusing.map(({ member }) => memberName(member)).join(", ");
    return (
      <Notice tone="bad" title={t("Unhealthy: {names}", { names })}>
        {text}
      </Notice>
    );
  });
}

function Health(props: {
  members: readonly MemberStatus[];
  shards: ShardStatus | null;
  findings: readonly Finding[] | undefined;
}) {
  const { members, shards, findings } = props;
  const own = status.value!;
  const lacksLeader = own.leader === undefined || (shards && leaderless(shards).length > 0);
  if (lacksLeader) return <Badge tone="bad">{t("No leader")}</Badge>;
  if (alarmsOf(own).length > 0) return <Badge tone="bad">{t("Alarm")}</Badge>;
  if (refusalsOf(own).length > 0) return <Badge tone="bad">{t("Refusing requests")}</Badge>;
  const isWell = (each: MemberStatus) => each.reachable && (each.status?.errors ?? []).length === 0;
  const isDegraded = !members.every((each) => isWell(each) || isUnasked(each));
  const tone = findings?.[0]?.severity === "critical" ? "bad" : "warn";
  if (isDegraded) return <Badge tone={tone}>{t("Degraded")}</Badge>;
  if (findings === undefined) return null;
  if (findings.length > 0) {
    const isSlow = findings.every(({ id }) => id.startsWith("slow-"));
    return <Badge tone={tone}>{isSlow ? t("Slow") : t("Needs attention")}</Badge>;
  }
  if (members.every(isWell)) return <Badge tone="good">{t("All members answer")}</Badge>;
  return <Badge>{t("Has a leader")}</Badge>;
}

function Tile({ label, value }: { label: string; value: string }) {
  return (
    <div class="card">
      <dt>{label}</dt>
      <dd>{value}</dd>
    </div>
  );
}

/** A primary shows the lag of each standby, and a standby its own. */
function FederationTiles({ federation }: { federation: FederationStatus }) {
  const { name, role, epoch = "0", clusters = [] } = federation;
  const standbys = clusters.filter(
    (each) => each.role === "STANDBY" && (role === "PRIMARY" || each.name === name),
  );
  return (
    <>
      <Tile
        label={t("Role of {cluster}", { cluster: name })}
        value={role === "PRIMARY" ? t("Primary") : t("Standby")}
      />
      <Tile label={t("Epoch")} value={epoch} />
      {standbys.map((each) => (
        <Tile
          label={t("Lag of {cluster}", { cluster: each.name })}
          value={duration(Number(each.lag_ms ?? 0) / 1000)}
        />
      ))}
    </>
  );
}

function FederationNotice({ federation: { serving, problem } }: { federation: FederationStatus }) {
  if (serving && !problem) return null;
  const title = serving ? t("The federation has a problem") : t("This cluster cannot serve writes");
  return (
    <Notice tone={serving ? "warn" : "bad"} title={title}>
      {problem}
    </Notice>
  );
}

/** A member that skeinctl cannot reach is not down if the other members hear it. */
function withHearsay(each: MemberStatus, facts: Facts | undefined): MemberStatus {
  const member = facts?.members.find(({ id }) => id === hexId(each.member.ID));
  const isHidden = !each.reachable && member?.contact === "unreachable" && isHeard(facts!, member);
  return isHidden ? { ...each, endpoint: "" } : each;
}

/** Empty while the facts, which are read less often, still count a member that is down. */
function toleranceOf(facts: Facts, members: readonly MemberStatus[]): string {
  const spare = failuresTolerated(facts);
  const running = facts.members.filter((each) => isRunning(facts, each)).length;
  if (spare === null || running > members.filter((each) => !isDown(each)).length) return "";
  return ` · ${t("can take {spare|failure|failures}", { spare })}`;
}

function ago(timeMs: number): string {
  return t("{time} ago", { time: duration(Math.max(0, Math.round((Date.now() - timeMs) / 1000))) });
}

function reachableOf(members: readonly MemberStatus[]): string {
  const count = members.filter((each) => each.reachable).length;
  return `${members.some(isUnasked) ? "≥ " : ""}${count} / ${members.length}`;
}

/** One query, so that the page calls a cluster healthy only if it has all the answers. */
async function loadCluster() {
  const [members, federation, shards] = await Promise.all([
    memberStatuses(),
    federationStatus(),
    shardStatus(),
  ]);
  return { members, federation, shards };
}

export function Overview() {
  const cluster = useQuery(loadCluster, [], { everyMs: REFRESH_MS });
  const activity = useQuery(() => consoleRoute<Activity>("activity"), [], { everyMs: REFRESH_MS });
  // A user that may not read the status key sees nothing about backups.
  const backup = useQuery(backupStatus, [], { everyMs: BACKUP_REFRESH_MS }).data;
  const examined = useQuery(examine, [], { everyMs: EXAMINE_MS });
  const known = examined.error ? undefined : examined.data;
  const space = useSpace(known?.facts);
  const doctor = known && { ...known, diagnosis: diagnose(withHashes(known.facts), space.result) };
  const { federation, shards = null } = cluster.data ?? {};
  const members = (cluster.data?.members ?? []).map((each) => withHearsay(each, known?.facts));
  const tolerance = known && isConnected.value ? toleranceOf(known.facts, members) : "";
  const own = status.value!;
  const nameOf = (id: string) =>
    memberName(members.find(({ member }) => member.ID === id)?.member ?? { ID: id });
  const hint = t("Cluster {id} · etcd API {version} · term {term}", {
    id: hexId(own.header.cluster_id),
    version: own.version,
    term: own.raftTerm ?? "0",
  });
  const { keys: ownKeys, watchers, memoryBytes } = (!activity.error && activity.data?.gauges) || {};
  const groups = shards && groupsOf(shards.shards);
  // The metric counts only the keys in this member's shards.
  const keys = groups?.reduce((sum, each) => sum + Number(each.group_keys ?? 0), 0) ?? ownKeys;
  const isKnown = isConnected.value && !cluster.error && members.length > 0;
  const health = isKnown && (
    <Health members={members} shards={shards} findings={doctor?.diagnosis.findings} />
  );
  return (
    <Page title={t("Overview")} hint={hint + tolerance} tools={health}>
      {shards && <ShardNotice status={shards} />}
      <Alarms nameOf={nameOf} doctor={doctor} />
      <Refusals members={members} />
      {backup && Date.now() > backup.lateAfterMs && (
        <Notice tone="warn" title={t("The backup to {target} is late", { target: backup.target })}>
          {t("Check that skein backup runs, and read its log.")}
        </Notice>
      )}
      {federation && <FederationNotice federation={federation} />}
      {doctor && <Findings diagnosis={doctor.diagnosis} connection={doctor.connection} />}
      {isKnown && examined.error && <Unavailable error={examined.error} />}
      <dl class="tiles">
        <Tile label={t("Leader")} value={own.leader && isKnown ? nameOf(own.leader) : "–"} />
        <Tile label={t("Members reachable")} value={isKnown ? reachableOf(members) : "–"} />
        {isKnown && keys !== undefined && <Tile label={t("Keys")} value={number(keys)} />}
        <Tile label={t("Revision")} value={number(Number(own.header.revision))} />
        {watchers !== undefined && <Tile label={t("Watchers")} value={number(watchers)} />}
        {memoryBytes !== undefined && <Tile label={t("Memory")} value={size(memoryBytes)} />}
        {federation && <FederationTiles federation={federation} />}
        {backup && <Tile label={t("Last backup")} value={ago(backup.timeMs)} />}
      </dl>
      <Card>
        <Loaded query={cluster}>{() => <MemberTable members={members} />}</Loaded>
        {!isConnected.value && <ConsoleCommand members={members} />}
        {known && <HashComparison facts={known.facts} />}
      </Card>
      {shards && <ShardMap status={shards} />}
      {doctor && (
        <SpacePicture facts={doctor.facts} result={space.result} measure={space.measure} />
      )}
      {doctor && <NotChecked diagnosis={doctor.diagnosis} />}
      <h2 class="muted">{t("Activity of {member}", { member: nameOf(own.header.member_id) })}</h2>
      <Loaded query={activity}>{(data) => <Charts activity={data} />}</Loaded>
    </Page>
  );
}
