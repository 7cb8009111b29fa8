import * as pb from "../../proto/gen/skeinpb.ts";
import { withJson } from "../json.ts";
import { headerOf } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Policy } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";
import type { ResponseHeader } from "../types.ts";
import { callOptionsOf } from "../transport/options.ts";

/** The names of the roles, indexed by their numbers in skeinpb.FederationRole. */
const ROLES = ["none", "primary", "standby"] as const;
/** The names of the states, indexed by their numbers in skeinpb.SynchronousState. */
const SYNCHRONOUS_STATES = ["off", "joining", "active", "leaving", "unconfirmed"] as const;

/** The role of a cluster; `none` if it is in no federation. A former primary is a standby. */
export type FederationRole = (typeof ROLES)[number];

/** One cluster, as the answering member sees it. */
export interface FederationCluster {
  readonly name: string;
  readonly role: FederationRole;
  readonly clientUrls: readonly string[];
  /**
   * The number of revisions that this standby lacks. New writes raise it while the standby is
   * silent.
   */
  readonly lagRevisions: number;
  /** How far this standby is behind the primary. It keeps growing while the standby is silent. */
  readonly lagMs: number;
  /** The answering member has had news of this cluster in the last five seconds. */
  readonly connected: boolean;
}

/** Describes the changes that a fail-over lost: after `afterRevision`, up to `lastRevision`. */
export interface DivergenceReport {
  readonly epoch: number;
  readonly afterRevision: number;
  readonly lastRevision: number;
  /** The path of the report on the answering member's disk. */
  readonly path: string;
}

/** What one member knows about its federation. With the role `none`, the rest is empty. */
export interface FederationStatus {
  readonly header: ResponseHeader;
  /** The name of the answering cluster. */
  readonly name: string;
  readonly role: FederationRole;
  /** Rises with each promotion. 0 on a standby that has no data yet. */
  readonly epoch: number;
  /** The member can serve writes and linearizable reads. */
  readonly serving: boolean;
  readonly seeding: boolean;
  /** The random id of the federation whose data the cluster has; 0 if it has none. */
  readonly lineage: number;
  /** The cluster lacks a part of its federation's history, and waits for an operator. */
  readonly fenced: boolean;
  /** Why the member does not follow or serve, or cannot reach the witness; else empty. */
  readonly problem: string;
  readonly clusters: readonly FederationCluster[];
  /** The ids of all `clusters` and of the former primaries, in hexadecimal. */
  readonly clusterIds: readonly string[];
  /** The name of the synchronous standby; empty in asynchronous mode. */
  readonly synchronous: string;
  /**
   * The state of synchronous replication. A fail-over to the synchronous standby is certain to lose
   * no write only while the state is `active`.
   */
  readonly synchronousState: (typeof SYNCHRONOUS_STATES)[number];
  readonly dropAfterMs: number;
  readonly witness:
    | { readonly endpoints: readonly string[]; readonly ttlSeconds: number }
    | undefined;
  readonly reports: readonly DivergenceReport[];
}

/** What a promotion did, or would do. */
export interface Promotion {
  readonly header: ResponseHeader;
  /** The new epoch. */
  readonly epoch: number;
  /** True if the cluster certainly has every acknowledged write. If not, the revision jumps. */
  readonly lossless: boolean;
  /** True if the old primary cannot serve any more. If false, you must stop the old primary. */
  readonly fenced: boolean;
  /** Writes after this revision may be lost. */
  readonly revision: number;
  /** How long ago the member last had all of the primary's writes; -1 if it does not know. */
  readonly behindMs: number;
  /** The risks of this promotion, as sentences for the operator. */
  readonly warnings: readonly string[];
}

/**
 * Operates a primary cluster and its standbys. While authentication is enabled, all methods but
 * `status` require the root role. They reject with `EtcdError`; etcd answers `Unimplemented`.
 */
export class Federation {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** What the answering member knows. It needs neither a quorum nor another cluster. */
  async status(options: CallOptions = {}): Promise<FederationStatus> {
    return statusOf(await this.#call("Status", "read", new Uint8Array(0), options));
  }

  /**
   * Makes writes wait for the standby `name`. With null, writes wait for no standby. If the standby
   * is silent for `dropAfterMs`, writes stop waiting until the standby has caught up again.
   */
  async setSynchronous(
    name: string | null,
    options: CallOptions & { readonly dropAfterMs?: number } = {},
  ): Promise<FederationStatus> {
    const call = callOptionsOf(options, { dropAfterMs: "number" });
    const value = { standby: name ?? "", dropAfterMs: options.dropAfterMs ?? 0 };
    return this.#configure({ change: { case: "mode", value }, force: false }, call);
  }

  /**
   * Turns on automatic fail-over. `endpoints` are the URLs of the witness, an etcd-compatible
   * cluster in a third place. A primary that cannot reach the witness for `ttlSeconds` (default: 8)
   * stops serving, unless all standbys promise not to take over.
   */
  async setWitness(
    endpoints: readonly string[],
    options: CallOptions & { readonly ttlSeconds?: number } = {},
  ): Promise<FederationStatus> {
    // The server would take an empty list for a removal.
    if (endpoints.length === 0) throw new RangeError("no endpoints given");
    const call = callOptionsOf(options, { ttlSeconds: "number" });
    const value = { endpoints: [...endpoints], ttlSeconds: options.ttlSeconds ?? 0 };
    return this.#configure({ change: { case: "witness", value }, force: false }, call);
  }

  /** Turns off automatic fail-over. Use `force` only if no cluster can reach the witness. */
  async removeWitness(
    options: CallOptions & { readonly force?: boolean } = {},
  ): Promise<FederationStatus> {
    const call = callOptionsOf(options, { force: "boolean" });
    const change = { case: "witness", value: pb.createWitness() } as const;
    return this.#configure({ change, force: options.force ?? false }, call);
  }

  /** Forgets a standby that is gone permanently. A standby that still runs registers again. */
  remove(name: string, options: CallOptions = {}): Promise<FederationStatus> {
    return this.#change("Remove", pb.encodeClusterNameToBytes({ name }), options);
  }

  /**
   * Makes the standby `name` the primary without losing writes, and resolves when that is done.
   * Without `name`, a standby that gets the call chooses itself, and a primary chooses its only
   * standby.
   */
  switchover(name = "", options: CallOptions = {}): Promise<FederationStatus> {
    return this.#change("Switchover", pb.encodeClusterNameToBytes({ name }), options);
  }

  /**
   * Makes the answering standby the primary without the help of the old one, which can lose writes.
   * `dryRun` only says what would happen. `force` ignores the witness and removes it.
   */
  async promote(
    options: CallOptions & { readonly dryRun?: boolean; readonly force?: boolean } = {},
  ): Promise<Promotion> {
    const call = callOptionsOf(options, { dryRun: "boolean", force: "boolean" });
    const { dryRun = false, force = false } = options;
    const request = pb.encodePromoteRequestToBytes({ dryRun, force });
    const reply = await this.#call("Promote", dryRun ? "read" : "write", request, call);
    const response = pb.decodePromoteResponse(reply, 0, reply.length);
    return withJson({ ...response, header: headerOf(response) });
  }

  /**
   * Makes the answering cluster follow the primary of a later epoch. Give the primary's client URLs
   * if they have changed.
   */
  rejoin(endpoints: readonly string[] = [], options: CallOptions = {}): Promise<FederationStatus> {
    const request = pb.encodeRejoinRequestToBytes({ endpoints: [...endpoints] });
    return this.#change("Rejoin", request, options);
  }

  /**
   * Yields the divergence report about `epoch` in parts: a text with one JSON object per line. Each
   * member has its own reports, so use a client with one endpoint.
   */
  async *divergence(epoch: number, options: CallOptions = {}): AsyncGenerator<Uint8Array, void> {
    for (let offset = 0; ;) {
      const request = pb.encodeDivergenceRequestToBytes({ epoch, offset });
      const reply = await this.#call("Divergence", "read", request, options);
      const { data } = pb.decodeDivergenceResponse(reply, 0, reply.length);
      if (data.length === 0) return;
      offset += data.length;
      yield data;
    }
  }

  #configure(request: pb.ConfigureRequest, options: CallOptions): Promise<FederationStatus> {
    return this.#change("Configure", pb.encodeConfigureRequestToBytes(request), options);
  }

  async #change(name: string, request: Uint8Array, options: CallOptions) {
    return statusOf(await this.#call(name, "write", request, options));
  }

  #call(name: string, policy: Policy, request: Uint8Array, options: CallOptions) {
    const method = { path: `/skeinpb.Federation/${name}`, policy, isUnguarded: true };
    return this.#rpc.unary(method, request, options);
  }
}

function statusOf(reply: Uint8Array): FederationStatus {
  const status = pb.decodeFederationStatus(reply, 0, reply.length);
  return withJson({
    ...status,
    header: headerOf(status),
    role: ROLES[status.role] ?? "none",
    clusters: status.clusters.map((each) => ({ ...each, role: ROLES[each.role] ?? "none" })),
    synchronousState: SYNCHRONOUS_STATES[status.synchronousState] ?? "off",
  });
}
