import { useMemo } from "preact/hooks";
import type uPlot from "uplot";
import { backupStatus } from "../api/backup.ts";
import {
  alarmsOf,
  memberName,
  type MemberStatus,
  memberStatuses,
  refusalsOf,
  status,
} from "../api/cluster.ts";
import { type FederationStatus, federationStatus } from "../api/federation.ts";
import { ApiError, call, Code } from "../api/gateway.ts";
import { type ShardStatus, shardStatus } from "../api/shards.ts";
import { duration, hexId, number, size, t, type Text } from "../lib/i18n.ts";
import { increase, type Metrics, parseMetrics, quantile, total } from "../lib/metrics.ts";
import { link } from "../lib/route.ts";
import { Chart } from "../ui/chart.tsx";
import { openDialog } from "../ui/dialog.tsx";
import { useQuery } from "../ui/hooks.ts";
import { Badge, Card, Loaded, Notice, Page } from "../ui/parts.tsx";
import { MemberTable } from "./members.tsx";
import { leaderless, ShardMap, ShardNotice } from "./shard-map.tsx";

const REFRESH_MS = 2000;
const BACKUP_REFRESH_MS = 10_000;
const SCRAPE_TIMEOUT_MS = 10_000;
/** Five minutes. */
const HISTORY_S = 300;
const KEYS_METRIC = "etcd_debugging_mvcc_keys_total";

/** Figures from one scrape. A tile whose metric is absent is not shown. */
const TILES: readonly (readonly [Text, metric: string, format: (value: number) => string])[] = [
  ["Keys", KEYS_METRIC, number],
  ["Revision", "etcd_debugging_mvcc_current_revision", number],
  ["Watchers", "etcd_debugging_mvcc_watcher_total", number],
  ["Memory", "process_resident_memory_bytes", size],
];

/** A line's value, from what the counters gained in `seconds`. */
type Line = readonly [Text, (gain: Metrics, seconds: number) => number | null];
const rate =
  (series: RegExp): Line[1] =>
  (gain, seconds) =>
    total(gain, series) / seconds;
const p99 =
  (buckets: RegExp): Line[1] =>
  (gain) =>
    quantile(gain, buckets, 0.99);

const CHARTS: readonly { title: Text; format: (value: number) => string; lines: Line[] }[] = [
  {
    title: "Operations per second",
    format: number,
    lines: [
      ["Reads", rate(/^etcd_mvcc_range_total/)],
      ["Writes", rate(/^etcd_mvcc_(put|delete)_total/)],
    ],
  },
  {
    title: "Request latency, 99th percentile",
    format: duration,
    lines: [
      ["Reads", p99(/^etcd_server_request_duration_seconds_bucket.*"(Range|ReadonlyTxn)"/)],
      ["Writes", p99(/^etcd_server_request_duration_seconds_bucket.*"(Put|Txn|DeleteRange)"/)],
    ],
  },
  {
    title: "Disk latency, 99th percentile",
    format: duration,
    lines: [
      ["WAL sync", p99(/^etcd_disk_wal_fsync_duration_seconds_bucket/)],
      ["Database commit", p99(/^etcd_disk_backend_commit_duration_seconds_bucket/)],
    ],
  },
  {
    title: "Client traffic per second",
    format: size,
    lines: [
      ["Sent", rate(/^etcd_network_client_grpc_sent_bytes_total/)],
      ["Received", rate(/^etcd_network_client_grpc_received_bytes_total/)],
    ],
  },
];

interface Point {
  readonly seconds: number;
  /** By chart and line. */
  readonly values: (number | null)[][];
}

/** Outlives the view, so that the charts keep their past. */
let recorded: readonly Point[] = [];
let previous: { seconds: number; metrics: Metrics } | null = null;

async function scrape(): Promise<Metrics> {
  const response = await fetch("../metrics", {
    signal: AbortSignal.timeout(SCRAPE_TIMEOUT_MS),
  }).catch(() => null);
  if (!response?.ok) throw new ApiError(Code.network, "no metrics");
  const metrics = parseMetrics(await response.text());
  const seconds = Date.now() / 1000;
  if (previous !== null) {
    const [gain, elapsed] = [increase(previous.metrics, metrics), seconds - previous.seconds];
    const values = CHARTS.map(({ lines }) => lines.map(([, value]) => value(gain, elapsed)));
    recorded = [
      ...recorded.filter((point) => point.seconds > seconds - HISTORY_S),
      { seconds, values },
    ];
  }
  previous = { seconds, metrics };
  return metrics;
}

function Charts({ points }: { points: readonly Point[] }) {
  const data = useMemo(
    () =>
      CHARTS.map(({ lines }, chart): uPlot.AlignedData => [
        points.map(({ seconds }) => seconds),
        ...lines.map((_, line) => points.map(({ values }) => values[chart]![line])),
      ]),
    [points],
  );
  return (
    <div class="grid">
      {CHARTS.map(({ title, format, lines }, at) => (
        <Chart
          title={t(title)}
          labels={lines.map(([label]) => t(label))}
          data={data[at]!}
          format={format}
        />
      ))}
    </div>
  );
}

const REMEDIES: Readonly<Record<string, Text>> = {
  NOSPACE: "The database is full. Delete keys, compact, defragment each member, then disarm.",
  CORRUPT: "Its data differs from the others'. Remove it, add it again without data, then disarm.",
};

function Alarm({ memberID, alarm, member }: { memberID: string; alarm: string; member: string }) {
  const disarm = (): void =>
    openDialog({
      title: t("Disarm alarm"),
      loss: t("The cluster will accept writes again. Remove the cause first."),
      action: t("Disarm alarm"),
      submit: async () =>
        void (await call("maintenance/alarm", { action: "DEACTIVATE", memberID, alarm })),
    });
  return (
    <Notice
      tone="bad"
      title={t("Alarm {alarm} on {member}: writes are refused", { alarm, member })}
    >
      <p>{alarm in REMEDIES && t(REMEDIES[alarm])}</p>
      <div class="tools">
        <a class="button" href={link("operations")}>
          {t("Operations")}
        </a>
        <button onClick={disarm}>{t("Disarm alarm")}</button>
      </div>
    </Notice>
  );
}

/** One notice for each reason, which names all the members that have it. */
function Refusals({ members }: { members: readonly MemberStatus[] }) {
  const texts = new Set(members.flatMap((each) => refusalsOf(each.status)));
  return [...texts].map((text) => {
    const refusing = members.filter((each) => refusalsOf(each.status).includes(text));
    const names = refusing.map(({ member }) => memberName(member)).join(", ");
    return (
      <Notice tone="bad" title={t("Requests are refused by {names}", { names })}>
        {text}
      </Notice>
    );
  });
}

function Health(props: { members: readonly MemberStatus[]; shards: ShardStatus | null }) {
  const { members, shards } = props;
  const own = status.value!;
  const lacksLeader = own.leader === undefined || (shards && leaderless(shards).length > 0);
  if (lacksLeader) return <Badge tone="bad">{t("No leader")}</Badge>;
  if (alarmsOf(own).length > 0) return <Badge tone="bad">{t("Alarm")}</Badge>;
  if (refusalsOf(own).length > 0) return <Badge tone="bad">{t("Refusing requests")}</Badge>;
  const isWhole = members.every((each) => each.reachable && refusalsOf(each.status).length === 0);
  return <Badge tone={isWhole ? "good" : "warn"}>{isWhole ? t("Healthy") : t("Degraded")}</Badge>;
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

function ago(timeMs: number): string {
  return t("{time} ago", { time: duration(Math.max(0, Math.round((Date.now() - timeMs) / 1000))) });
}

export function Overview() {
  const statuses = useQuery(memberStatuses, [], { everyMs: REFRESH_MS });
  const metrics = useQuery(scrape, [], { everyMs: REFRESH_MS }).data;
  // A user that may not read the status key sees nothing about backups.
  const backup = useQuery(backupStatus, [], { everyMs: BACKUP_REFRESH_MS }).data;
  const federation = useQuery(federationStatus, [], { everyMs: REFRESH_MS }).data;
  const shards = useQuery(shardStatus, [], { everyMs: REFRESH_MS }).data ?? null;
  const own = status.value!;
  const members = statuses.data ?? [];
  const nameOf = (id: string) =>
    memberName(members.find(({ member }) => member.ID === id)?.member ?? { ID: id });
  const hint = t("Cluster {id} · etcd API {version} · term {term}", {
    id: hexId(own.header.cluster_id),
    version: own.version,
    term: own.raftTerm ?? "0",
  });
  const reachable = members.filter((each) => each.reachable).length;
  // The metric counts only the keys in this member's shards.
  const figures = new Map(metrics);
  const keys = shards?.shards.reduce((sum, each) => sum + Number(each.keys ?? 0), 0);
  if (keys !== undefined) figures.set(KEYS_METRIC, keys);
  const health = statuses.data && <Health members={members} shards={shards} />;
  return (
    <Page title={t("Overview")} hint={hint} tools={health}>
      {shards && <ShardNotice status={shards} />}
      {alarmsOf(own).map((alarm) => (
        <Alarm {...alarm} member={nameOf(alarm.memberID)} />
      ))}
      <Refusals members={members} />
      {backup && Date.now() > backup.lateAfterMs && (
        <Notice tone="warn" title={t("The backup to {target} is late", { target: backup.target })}>
          {t("Check that skein backup runs, and read its log.")}
        </Notice>
      )}
      {federation && (!federation.serving || federation.problem) && (
        <Notice
          tone={federation.serving ? "warn" : "bad"}
          title={
            federation.serving
              ? t("The federation has a problem")
              : t("This cluster cannot serve writes")
          }
        >
          {federation.problem}
        </Notice>
      )}
      <dl class="tiles">
        <Tile label={t("Leader")} value={own.leader && statuses.data ? nameOf(own.leader) : "–"} />
        <Tile
          label={t("Members reachable")}
          value={statuses.data ? `${reachable} / ${members.length}` : "–"}
        />
        {TILES.map(
          ([label, name, format]) =>
            figures.has(name) && <Tile label={t(label)} value={format(figures.get(name)!)} />,
        )}
        {federation && <FederationTiles federation={federation} />}
        {backup && <Tile label={t("Last backup")} value={ago(backup.timeMs)} />}
      </dl>
      <Card>
        <Loaded query={statuses}>{(all) => <MemberTable members={all} />}</Loaded>
      </Card>
      {shards && <ShardMap status={shards} />}
      <h2 class="muted">{t("Activity of {member}", { member: nameOf(own.header.member_id) })}</h2>
      <Charts points={recorded} />
    </Page>
  );
}
