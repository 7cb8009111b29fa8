import { type Client, EtcdError, GrpcCode, type StatusResult } from "../../../client/index.ts";
import * as insight from "../../../client/admin/insight.ts";
import { fromByteString, lossyText, toByteString } from "../../../base/text.ts";
import { clientSource } from "../../../doctor/node/client-source.ts";
import { mayLogInAt } from "../../../doctor/node/scrape.ts";
import { LiveWrites, type WritesReport } from "../../../doctor/space/live-writes.ts";
import { ALL_KEYS } from "../../../doctor/space/source.ts";
import { errorText, exposesLogin, isUnknownMethod, type Session } from "../command/session.ts";

/** The time limit of one request. A member that is down must not freeze the screen for long. */
const TIMEOUT_MS = 2000;
/** Measuring sizes reads a member's whole index, so it is repeated only this often. */
const SIZES_EVERY_MS = 60_000;
/** Levels to descend while one prefix holds nearly everything, as /registry/ does in Kubernetes. */
const DESCENTS_MAX = 3;

const RUNS_ETCD = "etcd members do not provide it";

/** One member at one moment. */
export interface MemberView {
  readonly name: string;
  readonly endpoint: string;
  /** A string says why the member did not answer. */
  readonly status: StatusResult | string;
  /** A string says why there is no insight. */
  readonly activity: insight.ActivityResponse | string;
}

/** The cluster at one moment. */
export interface ClusterView {
  readonly members: readonly MemberView[];
  /** The last measurement, or why there is none. */
  readonly sizes: insight.SizesResponse | string;
  /** The cluster's writes, or why they cannot be watched. Null if no member runs etcd. */
  readonly writes: WritesReport | string | null;
}

/** Asks every member for its state. It keeps working while the cluster has no quorum. */
export class Poller {
  readonly #session: Session;
  readonly #clients = new Map<string, Client>();
  /** The given endpoints by member id. They may work where the advertised URLs do not. */
  readonly #given = new Map<bigint, string>();
  readonly #writes = new LiveWrites();
  #members: readonly { id: bigint; name: string; clientURLs: readonly string[] }[] = [];
  #sizes: ClusterView["sizes"] = "measuring";
  #measuring: Promise<void> = Promise.resolve();
  #measuredMs = -Infinity;

  constructor(session: Session) {
    this.#session = session;
  }

  /** @throws EtcdError or ToolError if the first call gets no member list. */
  async poll(nowMs: number): Promise<ClusterView> {
    await this.#listMembers();
    const members = await Promise.all(
      this.#members.map(({ id, name, clientURLs }) =>
        this.#ask(id, name || id.toString(16), this.#given.get(id) ?? clientURLs[0] ?? ""),
      ),
    );
    const source = members.find(({ activity }) => typeof activity !== "string");
    if (source !== undefined && nowMs - this.#measuredMs >= SIZES_EVERY_MS) {
      this.#measuredMs = nowMs;
      this.#measuring = this.#measure(this.#clients.get(source.endpoint)!);
    }
    members.sort((a, b) => a.name.localeCompare(b.name));
    return { members, sizes: this.#sizes, writes: this.#watchWrites(members) };
  }

  #watchWrites(members: readonly MemberView[]): ClusterView["writes"] {
    const member = members.find(
      ({ activity, status }) =>
        activity === RUNS_ETCD && typeof status !== "string" && !status.isLearner && status.leader,
    );
    if (member === undefined) return null;
    const options = { timeoutMs: TIMEOUT_MS, serializable: true };
    try {
      return this.#writes.report(
        clientSource(this.#clients.get(member.endpoint)!, options),
        ALL_KEYS,
      );
    } catch (error) {
      return reason(error);
    }
  }

  /** Resolves when no measurement of sizes is in flight. */
  measured(): Promise<void> {
    return this.#measuring;
  }

  async #listMembers(): Promise<void> {
    const isFirst = this.#members.length === 0;
    const timeoutMs = isFirst ? this.#session.timeoutMs : TIMEOUT_MS;
    const given = this.#session.endpoints.map(fromByteString);
    const lists = [...new Set([...given, ...this.#clients.keys()])].map(async (endpoint) => {
      const { cluster } = await this.#client(endpoint);
      const { header, members } = await cluster.memberList({ serializable: true, timeoutMs });
      if (given.includes(endpoint)) this.#given.set(header.memberId, endpoint);
      return members;
    });
    try {
      this.#members = await Promise.any(lists);
    } catch (error) {
      if (isFirst) throw (error as AggregateError).errors[0];
    }
  }

  async #client(endpoint: string): Promise<Client> {
    const client =
      this.#clients.get(endpoint) ??
      (await this.#session.client([toByteString(endpoint)], { logsInNow: false }));
    this.#clients.set(endpoint, client);
    return client;
  }

  async #ask(id: bigint, name: string, endpoint: string): Promise<MemberView> {
    if (endpoint === "") return { name, endpoint, status: "not started", activity: "" };
    const access = { client: this.#session.clientOptions, timeoutMs: TIMEOUT_MS };
    if (exposesLogin([endpoint], access.client))
      return { name, endpoint, status: "no TLS; to log in, add it to --endpoints", activity: "" };
    if (!this.#clients.has(endpoint) && !(await mayLogInAt(endpoint, id, access)))
      return {
        name,
        endpoint,
        status: "no answer; if it runs, add it to --endpoints",
        activity: "",
      };
    const client = await this.#client(endpoint);
    const [status, activity] = await Promise.all([
      client.maintenance.status({ timeoutMs: TIMEOUT_MS }).catch(reason),
      insight.activity(client, { timeoutMs: TIMEOUT_MS }).catch(reason),
    ]);
    // A URL such as `localhost` can lead to another member. A proxy lists itself with id 0.
    if (id !== 0n && typeof status !== "string" && status.header.memberId !== id) {
      return { name, endpoint, status: "another member answers", activity: "" };
    }
    return { name, endpoint, status, activity };
  }

  async #measure(client: Client): Promise<void> {
    try {
      let prefix: Uint8Array = new Uint8Array(0);
      for (let descents = 0; ; descents++) {
        const sizes = await insight.sizes(client, prefix, { timeoutMs: SIZES_EVERY_MS });
        const [largest] = sizes.children;
        const isDominant = largest?.keys !== 1 && (largest?.bytes ?? 0) > 0.95 * sizes.bytes;
        if (!isDominant || descents === DESCENTS_MAX) return void (this.#sizes = sizes);
        prefix = largest!.prefix;
      }
    } catch (error) {
      // The previous sizes stay on the screen, and the next poll tries again.
      const why = reason(error);
      if (typeof this.#sizes === "string") this.#sizes = why;
      this.#measuredMs = -Infinity;
    }
  }
}

/** A short text for a failed call. Rethrows anything else. */
function reason(error: unknown): string {
  if (!(error instanceof EtcdError)) throw error;
  if (isUnknownMethod(error)) return RUNS_ETCD;
  if (error.grpcCode === GrpcCode.unimplemented) return "a sharded cluster does not provide it";
  if (error.code === "PermissionDenied") return "it needs the root role; use --user";
  if (error.grpcCode === GrpcCode.deadlineExceeded) return "no answer";
  return lossyText(errorText(error));
}
