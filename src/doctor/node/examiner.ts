// Collects the facts about a cluster. It needs no quorum, and every request has a time limit.

import { setTimeout as sleep } from "node:timers/promises";
import type { Metrics } from "../../base/metrics/scrape.ts";
import { Client, type ClientOptions, EtcdError, GrpcCode } from "../../client/index.ts";
import type { Member, StatusResult } from "../../client/index.ts";
import { areAllPlain, type Endpoint, parseEndpoint } from "../../client/transport/endpoint.ts";
import { sendHttp } from "../../programs/common/http-client.ts";
import { BACKUP_STATUS_KEY, parseBackupStatus } from "../backup.ts";
import { throwIfBug } from "../bugs.ts";
import { compareRevisions, NO_REVISIONS, type Revisions } from "../compare/revisions.ts";
import { type ExaminedMember, type Facts, type MemberState, spareOf } from "../facts.ts";
import { memberIdOf, vitalsOf } from "../vitals.ts";
import { type Listener, readCertificates } from "./certificates.ts";
import { statusSource } from "./comparison.ts";
import { mayLogInAt, METRICS_BYTES_MAX, scrape } from "./scrape.ts";

/** The time between the two looks at each member. Lag and recent latency are measured over it. */
const SAMPLE_MS = 1000;
/** The fastest of this many linearizable reads is rarely slow by chance. */
const READS = 5;
/** The port of `--listen-metrics-urls` under kubeadm, k3s and Talos. */
const USUAL_METRICS_PORT = 2381;
/** A member may log each handshake at its peer port, so the console must not repeat them often. */
const CERTIFICATES_EVERY_MS = 300_000;
/** Refusals that are about the caller, or about a learner, and say nothing bad of the member. */
const HARMLESS = ["PermissionDenied", "UserEmpty", "NotSupportedForLearner"];
/** Errors that the user has to correct before anything can be examined. */
const LOGIN_ERRORS = ["AuthFailed", "UserEmpty", "InvalidAuthToken"];

/** How to reach a cluster. */
export interface ExaminerOptions {
  readonly client: ClientOptions;
  /** For each request. */
  readonly timeoutMs: number;
  /** Where members serve `/metrics`, in any order, if their client URLs do not. */
  readonly metricsUrls: readonly string[];
  /** The time between the two looks at each member; for tests. */
  readonly sampleMs?: number;
}

/** What one endpoint has said at one time. */
interface Look {
  readonly endpoint: string;
  readonly status: StatusResult | EtcdError;
  readonly metrics: Metrics | null;
}

/** A member, and the first look at it; null if no address leads to it. */
interface Found {
  readonly member: Member;
  readonly look: Look | null;
}

function asValue(error: unknown): EtcdError {
  if (error instanceof EtcdError) return error;
  throw error;
}

type Extensions = Pick<Facts, "spareReplicas" | "federation" | "extensionsError">;

function statusOf(look: Look | null): StatusResult | null {
  return look === null || look.status instanceof EtcdError ? null : look.status;
}

function idOf(look: Look): string | undefined {
  return statusOf(look)?.header.memberId.toString(16) ?? memberIdOf(look.metrics ?? new Map());
}

/** True if the endpoint has named no member, and is not a gRPC server of another kind. */
function mayBeAnyMember(look: Look): boolean {
  const isOtherKind = look.status instanceof EtcdError && look.status.code === "Unimplemented";
  return idOf(look) === undefined && !isOtherKind;
}

/** Whether two processes answer as one member, as single members with equal flags do. */
function hasTwins(looks: readonly Look[]): boolean {
  const startOf = ({ metrics }: Look) => metrics?.get("process_start_time_seconds");
  const started = looks.filter(startOf);
  return started.some((a) => started.some((b) => idOf(a) === idOf(b) && startOf(a) !== startOf(b)));
}

/**
 * The advertised URLs that may be dialled. A user who has connected with TLS does not expect the
 * password to be sent without it.
 */
export function dialable(urls: readonly string[], given: readonly Endpoint[]): Endpoint[] {
  return urls.flatMap((url) => {
    try {
      const endpoint = parseEndpoint(url, false);
      return endpoint.tls || given.some(({ tls }) => !tls) ? endpoint : [];
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      return [];
    }
  });
}

/** A gRPC proxy lists itself, without an id, in the place of the members. @throws EtcdError */
export function refuseProxy(members: readonly Pick<Member, "id">[]): void {
  if (members.some(({ id }) => id !== 0n)) return;
  const text = "the endpoint is a gRPC proxy, which hides the members. Put a member in --endpoints";
  throw new EtcdError(GrpcCode.failedPrecondition, text);
}

/** Finds all members from the given endpoints, and keeps one connection to each. */
export class Examiner implements Disposable {
  readonly #options: ExaminerOptions;
  readonly #given: readonly Endpoint[];
  readonly #clients = new Map<string, Client>();
  /** Advertised URLs that get no password or token, because they have not named their member. */
  readonly #unproven = new Set<string>();
  readonly #metricsEndpoints = new Map<string, Endpoint>();
  #lastCertificates: { timeMs: number; read: ReturnType<typeof readCertificates> } | null = null;

  /** @throws RangeError for a malformed endpoint or metrics URL. */
  constructor(options: ExaminerOptions) {
    this.#options = options;
    this.#given = [options.client.endpoints!].flat().map((text) => this.#parse(text));
    for (const url of options.metricsUrls) this.#parse(url);
  }

  /** The client that talks only to `endpoint`. */
  client(endpoint: string): Client {
    const key = `${this.#unproven.has(endpoint)} ${endpoint}`;
    const client = this.#clients.get(key) ?? new Client(this.#optionsFor(endpoint));
    this.#clients.set(key, client);
    return client;
  }

  /** Like `client`, but it sends no call twice. The caller closes it. */
  clientWithoutRetries(endpoint: string): Client {
    return new Client({ ...this.#optionsFor(endpoint), retriesMax: 1 });
  }

  #optionsFor(endpoint: string): ClientOptions {
    // `dialable` has decided whether a plain endpoint may be used.
    const { tls: _tls, ...plain } = this.#options.client;
    const client = areAllPlain([endpoint]) ? plain : this.#options.client;
    const options = { ...client, endpoints: [endpoint], shardRouting: false };
    const { auth: _auth, token: _token, ...anonymous } = options;
    return this.#unproven.has(endpoint) ? anonymous : options;
  }

  /** Where an examination has found the metrics of the member at `endpoint`, if elsewhere. */
  metricsEndpoint(endpoint: string): Endpoint | undefined {
    return this.#metricsEndpoints.get(endpoint);
  }

  [Symbol.dispose](): void {
    for (const client of this.#clients.values()) client.close();
  }

  /**
   * Takes at least a second. `fallback` is a member's endpoint, in case the given ones are down.
   * Rejects with EtcdError only for a refused login or a proxy.
   */
  async examine(fallback?: Endpoint): Promise<Facts> {
    const endpoints = new Set([...this.#given, ...(fallback ? [fallback] : [])].map((e) => e.text));
    const given = await Promise.all([...endpoints].map((text) => this.#look(text)));
    const list = await this.#memberList(given);
    const hasList = !(list instanceof EtcdError);
    if (!hasList && LOGIN_ERRORS.includes(list.code)) throw list;
    if (hasList) refuseProxy(list.members);
    const clusterId = hasList ? list.header.clusterId : statusOf(given[0]!)?.header.clusterId;
    const own = given.filter(
      (look) => (statusOf(look)?.header.clusterId ?? clusterId) === clusterId,
    );
    const found = hasList
      ? await Promise.all(list.members.map((member) => this.#find(member, own)))
      : own.map(unlisted);
    const committed = Math.max(...found.map(({ look }) => statusOf(look)?.raftIndex ?? 0));
    const [members, certificates, extensions, revisions, splitEndpoints, backup] =
      await Promise.all([
        Promise.all(found.map((each) => this.#examineMember(each, committed))),
        this.#certificates(found),
        this.#extensions(own.find(statusOf)),
        this.#revisions(found),
        this.#splitEndpoints([...new Set([...own, ...found.flatMap(({ look }) => look ?? [])])]),
        this.#backup(found),
      ]);
    return {
      nowMs: Date.now(),
      clusterId: clusterId?.toString(16) ?? "",
      members: members.sort((a, b) => a.name.localeCompare(b.name)),
      listError: hasList ? "" : list.grpcMessage,
      foreignEndpoints: given.filter((look) => !own.includes(look)).map((look) => look.endpoint),
      splitEndpoints,
      silentEndpoints: own
        .filter((look) => idOf(look) === undefined && !found.some((each) => each.look === look))
        .map(({ endpoint }) => endpoint),
      ...certificates,
      ...extensions,
      backup,
      // A cluster that does not serve may be replacing its data, one member after the other.
      revisions: extensions.federation?.isServing === false ? NO_REVISIONS : revisions,
      hashes: null,
    };
  }

  /** The endpoints of `looks` that answer, if they are not one cluster despite their cluster id. */
  async #splitEndpoints(looks: readonly Look[]): Promise<string[]> {
    // A member that waits for its first leader answers no call, but its metrics name it.
    const answering = looks.filter(idOf);
    if (answering.length < 2) return [];
    // A change of the membership between two answers looks like a split, but only once.
    const isSplit =
      hasTwins(answering) ||
      ((await this.#disagree(answering)) && (await this.#disagree(answering)));
    return isSplit ? answering.map(({ endpoint }) => endpoint) : [];
  }

  /** Whether a quorum leaves out a member that answers, or that another quorum lists. */
  async #disagree(looks: readonly Look[]): Promise<boolean> {
    const request = { timeoutMs: this.#options.timeoutMs };
    const asked = looks
      .filter((look) => statusOf(look)?.leader)
      .map(({ endpoint }) => this.client(endpoint).cluster.memberList(request).catch(asValue));
    const lists = (await Promise.all(asked)).flatMap((list) =>
      list instanceof EtcdError ? [] : [list.members.map(({ id }) => id.toString(16))],
    );
    const ids = [...looks.map((look) => idOf(look)!), ...lists.flat()];
    return lists.some((list) => ids.some((id) => !list.includes(id)));
  }

  async #revisions(found: readonly Found[]): Promise<Revisions> {
    const members = found.flatMap(({ member, look }) =>
      statusOf(look) ? { id: member.id, client: this.client(look!.endpoint) } : [],
    );
    if (members.length < 2) return NO_REVISIONS;
    const { timeoutMs, sampleMs = SAMPLE_MS } = this.#options;
    return compareRevisions(statusSource(members, { timeoutMs, pauseMs: sampleMs }));
  }

  #parse(text: string): Endpoint {
    return parseEndpoint(text, this.#options.client.tls !== undefined);
  }

  /** Prefers a member with a leader, because one that is cut off may have an old list. */
  async #memberList(given: readonly Look[]) {
    const request = { serializable: true, timeoutMs: this.#options.timeoutMs };
    const led = given.filter((look) => statusOf(look)?.leader);
    const errors: EtcdError[] = [];
    for (const { endpoint, status } of new Set([...led, ...given])) {
      const list =
        status instanceof EtcdError && !status.isEtcd
          ? status
          : await this.client(endpoint).cluster.memberList(request).catch(asValue);
      if (!(list instanceof EtcdError)) return list;
      errors.push(list);
    }
    return errors.find(({ isEtcd }) => isEtcd) ?? errors[0]!;
  }

  /** A given endpoint may work where the advertised URLs do not, so it comes first. */
  async #find(member: Member, given: readonly Look[]): Promise<Found> {
    const isOwn = (look: Look): boolean => idOf(look) === member.id.toString(16);
    if (given.some(isOwn)) return { member, look: given.find(isOwn)! };
    const looks = await Promise.all(
      dialable(member.clientURLs, this.#given).map(async ({ text, authority }) => {
        const same = given.find(({ endpoint }) => this.#parse(endpoint).authority === authority);
        if (same !== undefined && idOf(same) === undefined) return same;
        if (same || (await mayLogInAt(text, member.id, this.#options))) this.#unproven.delete(text);
        else this.#unproven.add(text);
        return this.#look(text);
      }),
    );
    // A URL such as `localhost` can lead to another member.
    return { member, look: looks.find(isOwn) ?? looks.find(mayBeAnyMember) ?? null };
  }

  async #look(endpoint: string): Promise<Look> {
    const { timeoutMs, metricsUrls } = this.#options;
    const [status, metrics] = await Promise.all([
      this.client(endpoint).maintenance.status({ timeoutMs }).catch(asValue),
      scrape(endpoint, this.#options),
    ]);
    if (status instanceof EtcdError) return { endpoint, status, metrics };
    const isOwn = (each: Metrics | null): boolean =>
      each !== null && memberIdOf(each) === status.header.memberId.toString(16);
    if (isOwn(metrics)) return { endpoint, status, metrics };
    const host = this.#parse(endpoint).authority.replace(/:\d+$/, "");
    const urls = metricsUrls.length > 0 ? metricsUrls : [`http://${host}:${USUAL_METRICS_PORT}`];
    const others = await Promise.all(urls.map((url) => scrape(url, this.#options)));
    const at = others.findIndex(isOwn);
    if (at >= 0) this.#metricsEndpoints.set(endpoint, this.#parse(urls[at]!));
    return { endpoint, status, metrics: others[at] ?? null };
  }

  async #examineMember({ member, look: first }: Found, committed: number): Promise<ExaminedMember> {
    const id = member.id.toString(16);
    const endpoint = first?.endpoint ?? member.clientURLs[0] ?? "";
    const unknown: ExaminedMember = {
      id,
      name: member.name || id,
      endpoint,
      peerUrls: member.peerURLs,
      isLearner: member.isLearner,
      contact: "unreachable",
      state: null,
      error: "its client URL cannot be used from here; add its address to --endpoints",
      readError: "",
      readMs: null,
      vitals: null,
    };
    if (first === null) return unknown;
    const [last, reads] = statusOf(first)
      ? await Promise.all([
          sleep(this.#options.sampleMs ?? SAMPLE_MS).then(() => this.#look(endpoint)),
          this.#read(endpoint),
        ])
      : [first, {}];
    const { status, metrics } = last;
    const vitals = metrics && vitalsOf(last === first ? null : first.metrics, metrics);
    if (!(status instanceof EtcdError)) {
      const state = stateOf(status, committed);
      return { ...unknown, contact: "answers", state, error: "", ...reads, vitals };
    }
    // A login needs a quorum, so without a leader only the metrics answer.
    if (HARMLESS.includes(status.code) || vitals?.hasLeader === false) {
      return { ...unknown, contact: "answers", error: status.grpcMessage, vitals };
    }
    const obstacle = await this.#obstacleAt(endpoint);
    if (obstacle !== null) return { ...unknown, contact: "silent", error: obstacle, vitals };
    const cause = this.client(endpoint).connectionErrors();
    const contact = cause === "" || (await this.#hangs(endpoint)) ? "silent" : "unreachable";
    return { ...unknown, contact, error: cause || status.grpcMessage, vitals };
  }

  /** A Skein member whose start takes long closes gRPC connections, and says why at `/health`. */
  async #obstacleAt(endpoint: string): Promise<string | null> {
    if (this.client(endpoint).connectionErrors() === "") return null;
    const answer = await sendHttp(this.#parse(endpoint), {
      path: "/health",
      tls: this.#options.client.tls,
      signal: AbortSignal.timeout(this.#options.timeoutMs),
      responseBytesMax: METRICS_BYTES_MAX,
    }).catch(throwIfBug);
    // The text stays escaped, so it has no control characters.
    const reason = /"reason":"((?:NO_ROOM_FOR_COPY|REPAIRING): [ -~]*?)(?:\. STARTING: |"\})/u;
    return reason.exec(answer?.body.toString() ?? "")?.[1] ?? null;
  }

  /** True if the port takes connections and then says nothing, as that of a frozen process does. */
  async #hangs(endpoint: string): Promise<boolean> {
    let isConnected = false;
    const signal = AbortSignal.timeout(SAMPLE_MS);
    const request = { path: "/version", signal, responseBytesMax: METRICS_BYTES_MAX };
    const plain = { ...this.#parse(endpoint), tls: false };
    await sendHttp(plain, { ...request, onConnect: () => (isConnected = true) }).catch(throwIfBug);
    return isConnected && signal.aborted;
  }

  async #read(endpoint: string): Promise<Pick<ExaminedMember, "readError" | "readMs">> {
    const request = { countOnly: true, timeoutMs: this.#options.timeoutMs };
    const times: number[] = [];
    while (times.length < READS && times.every((tookMs) => tookMs < SAMPLE_MS)) {
      const startMs = performance.now();
      const result = await this.client(endpoint).kv.range("health", request).catch(asValue);
      if (result instanceof EtcdError) {
        return {
          readError: HARMLESS.includes(result.code) ? "" : result.grpcMessage,
          readMs: null,
        };
      }
      times.push(performance.now() - startMs);
    }
    return { readError: "", readMs: Math.min(...times) };
  }

  #certificates(found: readonly Found[]) {
    const listeners = found.flatMap(({ member, look }): Listener[] => {
      if (look === null) return [];
      const peers = dialable(member.peerURLs, []).map((endpoint): Listener => ({
        use: "peer",
        endpoint,
      }));
      const endpoint = this.#parse(look.endpoint);
      return endpoint.tls ? [{ use: "server", endpoint }, ...peers] : peers;
    });
    const { client, timeoutMs } = this.#options;
    const timeMs = performance.now();
    if (!this.#lastCertificates || timeMs - this.#lastCertificates.timeMs > CERTIFICATES_EVERY_MS) {
      const read = readCertificates(listeners, client.tls ?? {}, timeoutMs);
      this.#lastCertificates = { timeMs, read };
    }
    return this.#lastCertificates.read;
  }

  /** Asks the member that has applied the most, because one that lags has an old status. */
  async #backup(found: readonly Found[]): Promise<Facts["backup"]> {
    const applied = (look: Look): number => statusOf(look)?.raftAppliedIndex ?? 0;
    const looks = found.flatMap(({ look }) => look ?? []);
    const [look] = looks.sort((a, b) => applied(b) - applied(a));
    if (look === undefined) return "no member answers";
    if (look.status instanceof EtcdError && !HARMLESS.includes(look.status.code))
      return look.status.grpcMessage;
    const request = { serializable: true, timeoutMs: this.#options.timeoutMs };
    const { kv } = this.client(look.endpoint);
    const result = await kv.range(BACKUP_STATUS_KEY, request).catch(asValue);
    if (result instanceof EtcdError) return result.grpcMessage;
    return parseBackupStatus(new TextDecoder().decode(result.kvs[0]?.value));
  }

  /** etcd refuses both calls. A call that gets no answer does not show that a feature is off. */
  async #extensions(look: Look | undefined): Promise<Extensions> {
    const { timeoutMs } = this.#options;
    const client = look && this.client(look.endpoint);
    let extensionsError = "";
    const noteFailure = (error: unknown): undefined => {
      const { code, grpcMessage } = asValue(error);
      if (code === "DeadlineExceeded" || code === "Unavailable") extensionsError = grpcMessage;
    };
    const [shards, federation] = await Promise.all([
      client?.shards.status({ all: true, timeoutMs }).catch(noteFailure),
      client?.federation.status({ timeoutMs }).catch(noteFailure),
    ]);
    const spares = shards?.shards.map((each) =>
      spareOf(each.available.length, each.members.length),
    );
    const isFederated = federation !== undefined && federation.role !== "none";
    return {
      extensionsError,
      spareReplicas: spares?.length ? Math.min(...spares) : null,
      federation: isFederated
        ? { isServing: federation.serving, problem: federation.problem }
        : null,
    };
  }
}

/** Stands for the member behind an endpoint when there is no member list. */
function unlisted(look: Look): Found {
  const id = BigInt(`0x${/^[\da-f]+$/.exec(idOf(look) ?? "")?.[0] ?? 0}`);
  const isLearner = statusOf(look)?.isLearner ?? false;
  return { member: { id, name: look.endpoint, peerURLs: [], clientURLs: [], isLearner }, look };
}

function stateOf(status: StatusResult, committed: number): MemberState {
  return {
    version: status.version,
    leader: status.leader === 0n ? "" : status.leader.toString(16),
    revision: status.header.revision,
    lagEntries: Math.max(0, committed - status.raftAppliedIndex),
    errors: status.errors,
    fileBytes: status.dbSize,
    inUseBytes: status.dbSizeInUse,
    quotaBytes: status.dbSizeQuota,
  };
}
