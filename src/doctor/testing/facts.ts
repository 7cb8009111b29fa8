// A healthy cluster of the members a, b and c, which a test changes in one respect.

import type { ExaminedMember, Facts, MemberState } from "../facts.ts";
import { type Coverage, type Space, SpaceTally } from "../space/tally.ts";
import { noUsage, type Usage } from "../space/usage.ts";
import { Writers } from "../space/writers.ts";
import type { Latency, Vitals } from "../vitals.ts";

export const MB = 1_000_000;
export const NOW_MS = Date.UTC(2030, 0, 1);
const UPTIME_MS = 86_400_000;

/** What differs from a healthy member. */
export interface Patch extends Partial<Omit<ExaminedMember, "state" | "vitals">> {
  readonly state?: Partial<MemberState> | null;
  readonly vitals?: Partial<Vitals> | null;
}

/** Each list has a count, a median and a 99th percentile. */
export function latency(recent: number[] = [], overall: number[] = []): Latency {
  const of = ([count = 0, medianMs = 0, p99Ms = 0]: number[]) => ({ count, medianMs, p99Ms });
  return { recent: of(recent), overall: of(overall) };
}

function memberOf(id: string, { state, vitals, ...rest }: Patch): ExaminedMember {
  const fast = latency();
  const sizes = { fileBytes: MB, inUseBytes: MB, quotaBytes: 1000 * MB };
  const goodState = { version: "3.6.1", leader: "a", revision: 900, lagEntries: 0, errors: [] };
  const goodVitals = {
    isSkein: false,
    skeinVersion: "",
    hasLeader: true,
    leaderChanges: 0,
    quotaBytes: 0,
    compactedAtMs: 0,
    startedAtMs: NOW_MS - UPTIME_MS,
    runningHashes: 0,
    diskWaitMs: 0,
    advisedIoThreads: 0,
    clusterId: "",
    doubtedCopy: "",
    unsafePeers: [],
    hasKeyReloadFailed: false,
    refusedPrefixes: [],
  };
  const latencies = {
    walSync: latency([], [30]),
    commit: fast,
    peers: { a: fast, b: fast, c: fast },
  };
  return {
    id,
    name: id,
    endpoint: `${id}:1`,
    peerUrls: [`http://${id}:2`],
    isLearner: false,
    contact: "answers",
    error: "",
    readError: "",
    readMs: null,
    state: state === null ? null : { ...goodState, ...sizes, ...state },
    vitals: vitals === null ? null : { ...goodVitals, ...latencies, ...vitals },
    ...rest,
  };
}

/** The first member leads. */
export function factsOf(members: Patch[] = [{}, {}, {}], more: Partial<Facts> = {}): Facts {
  const ids = members.map((_, at) => "abcdef"[at]!);
  return {
    nowMs: NOW_MS,
    clusterId: "c1",
    members: members.map((patch, at) => memberOf(ids[at]!, patch)),
    listError: "",
    foreignEndpoints: [],
    splitEndpoints: [],
    silentEndpoints: [],
    certificates: [],
    unreadCertificates: [],
    spareReplicas: null,
    federation: null,
    extensionsError: "",
    backup: null,
    revisions: { gaps: [], matched: ids },
    hashes: { revision: 900, byMember: Object.fromEntries(ids.map((id) => [id, 7])) },
    ...more,
  };
}

/** The space of one key, never compacted. */
export function spaceOf(
  usage: Partial<Usage> = {},
  coverage: Partial<Coverage> = {},
  key = "/k/1",
): Space {
  const tally = new SpaceTally();
  const writers = new Writers();
  tally.add(key, { ...noUsage(), keys: 1, ...usage });
  writers.add({ key, bytes: 10, value: () => "" });
  const revisions = { revision: 900, oldestRevision: 1, readRevisions: 64, readHistoryBytes: 10 };
  return tally.report({ ...revisions, isExact: true, hasAllKeys: true, ...coverage }, writers);
}
