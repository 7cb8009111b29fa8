/** The facts and the keys for `src/doctor`, which the console shares with skeinctl. */
import { type Metrics, parseMetrics } from "../../../src/base/metrics/scrape.ts";
import type { ConnectionFlags } from "../../../src/doctor/commands.ts";
import { compareRevisions, type Reading } from "../../../src/doctor/compare/revisions.ts";
import { type ExaminedMember, type Facts, spareOf } from "../../../src/doctor/facts.ts";
import { onlyKey, type Source, type Version } from "../../../src/doctor/space/source.ts";
import { memberIdOf, type Vitals, vitalsOf } from "../../../src/doctor/vitals.ts";
import type { KeyRange } from "../lib/bytes.ts";
import { hexId, t } from "../lib/i18n.ts";
import { memberName, type MemberStatus, memberStatuses, status } from "./cluster.ts";
import { call, consoleRoute } from "./gateway.ts";
import { type WireKv, wireRange } from "./kv.ts";
import { isSkeinctl } from "./server.ts";
import { shardStatus } from "./shards.ts";
import { watch } from "./watch.ts";

/** The time between the two looks at the members, as in skeinctl. */
const SAMPLE_MS = 1000;
const METRICS_TIMEOUT_MS = 5000;

export interface Examined {
  readonly facts: Facts;
  readonly connection: ConnectionFlags;
}

function versionOf(wire: WireKv): Version {
  const key = atob(wire.key);
  return {
    key,
    bytes: key.length + atob(wire.value ?? "").length,
    createRevision: Number(wire.create_revision ?? 0),
    modRevision: Number(wire.mod_revision ?? 0),
    version: Number(wire.version ?? 0),
  };
}

async function read(keys: KeyRange, revision: number, limit: number, keysOnly: boolean) {
  const request = { revision, limit, count_only: limit === 0, keys_only: keysOnly };
  type Result = { kvs?: WireKv[]; count?: string };
  const result = await call<Result>("kv/range", {
    ...wireRange(keys),
    ...request,
    serializable: true,
  });
  const versions = (result.kvs ?? []).map(versionOf);
  return { versions, count: Number(result.count ?? 0), revision: Number(result.header.revision) };
}

export const SOURCE: Source = {
  range: (keys, revision, limit) => read(keys, revision, limit, false),
  list: (keys, revision, limit) => read(keys, revision, limit, true),
  async get(keys, revision) {
    const success = keys.map((key) => ({
      request_range: { ...wireRange(onlyKey(key)), revision, serializable: true },
    }));
    type Result = { responses: { response_range: { kvs?: WireKv[] } }[] };
    const { responses } = await call<Result>("kv/txn", { success });
    return responses.flatMap((each) => each.response_range.kvs ?? []).map(versionOf);
  },
  watch: (keys, revision, signal, onChanges) =>
    watch([keys], new Map([[keys.start, revision]]), signal, (events) => {
      const changes = events.map(({ kv }) => ({
        ...versionOf(kv),
        value: () => atob(kv.value ?? ""),
      }));
      onChanges(changes, changes.at(-1)?.modRevision ?? 0);
    }),
  nowMs: () => performance.now(),
  sleep: (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs)),
};

/** skeinctl examines the cluster as its doctor does, unless only the page has a login. */
export async function examine(): Promise<Examined> {
  const { facts, connection } = isSkeinctl.peek()
    ? await consoleRoute<{ facts: Facts | null; connection: ConnectionFlags }>("facts")
    : { facts: null, connection: { flags: { endpoints: location.origin }, inEnvironment: [] } };
  return { facts: facts ?? (await gatewayFacts()), connection };
}

/** Those of the member that served the page; empty if there are none. */
async function ownMetrics(): Promise<Metrics> {
  if (isSkeinctl.peek()) return new Map();
  const response = fetch("../metrics", { signal: AbortSignal.timeout(METRICS_TIMEOUT_MS) });
  return parseMetrics(await response.then((each) => each.text()).catch(() => ""));
}

async function readings(): Promise<Map<string, Reading>> {
  const statuses = (await memberStatuses()).flatMap((each) => each.status ?? []);
  return new Map(
    statuses.map(({ header, raftIndex, raftAppliedIndex, errors = [] }) => [
      hexId(header.member_id),
      {
        revision: Number(header.revision ?? 0),
        commitIndex: Number(raftIndex ?? 0),
        appliedIndex: Number(raftAppliedIndex ?? 0),
        errors,
      },
    ]),
  );
}

/** A browser can read neither certificates nor the metrics of other members. */
async function gatewayFacts(): Promise<Facts> {
  const committed = Number(status.peek()?.raftIndex ?? 0);
  const before = await ownMetrics();
  const pause = () => SOURCE.sleep(SAMPLE_MS);
  const [revisions] = await Promise.all([
    compareRevisions({ read: readings, nowMs: () => performance.now(), pause }),
    pause(),
  ]);
  const [statuses, after, shards] = await Promise.all([
    memberStatuses(),
    ownMetrics(),
    shardStatus(),
  ]);
  const members = statuses.map((each) => {
    const isOwn = hexId(each.member.ID) === memberIdOf(after);
    return memberOf(each, committed, isOwn ? vitalsOf(before, after) : null);
  });
  const spares = shards?.shards.map((each) =>
    spareOf(each.available?.length ?? 0, each.members.length),
  );
  const secure = members.filter(({ endpoint, peerUrls }) =>
    [endpoint, ...peerUrls].some((url) => url.startsWith("https:")),
  );
  return {
    nowMs: Date.now(),
    clusterId: hexId(status.peek()?.header.cluster_id ?? "0"),
    members,
    listError: "",
    foreignEndpoints: [],
    splitEndpoints: [],
    silentEndpoints: [],
    certificates: [],
    unreadCertificates: secure.map(({ name }) => name),
    spareReplicas: spares === undefined ? null : Math.min(...spares),
    // The overview has its own notices for these two.
    federation: null,
    backup: null,
    extensionsError: "",
    revisions,
    hashes: null,
  };
}

function memberOf(each: MemberStatus, committed: number, vitals: Vitals | null): ExaminedMember {
  const { member, reachable, status: own } = each;
  const state = own && {
    version: own.version,
    leader: own.leader === undefined ? "" : hexId(own.leader),
    revision: Number(own.header.revision ?? 0),
    lagEntries: Math.max(0, committed - Number(own.raftAppliedIndex ?? 0)),
    errors: own.errors ?? [],
    fileBytes: Number(own.dbSize ?? 0),
    inUseBytes: Number(own.dbSizeInUse ?? 0),
    quotaBytes: Number(own.dbSizeQuota ?? 0),
  };
  return {
    id: hexId(member.ID),
    name: memberName(member),
    endpoint: member.clientURLs?.[0] ?? "",
    peerUrls: member.peerURLs ?? [],
    isLearner: member.isLearner ?? false,
    // The page cannot tell a dead member from a frozen one.
    contact: reachable ? "answers" : "silent",
    state: state ?? null,
    error: t("no status"),
    readError: "",
    readMs: null,
    vitals,
  };
}
