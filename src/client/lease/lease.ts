import {
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseLeasesResponse,
  decodeLeaseRevokeResponse,
  decodeLeaseTimeToLiveResponse,
  encodeLeaseGrantRequestToBytes,
  encodeLeaseKeepAliveRequestToBytes,
  encodeLeaseLeasesRequestToBytes,
  encodeLeaseRevokeRequestToBytes,
  encodeLeaseTimeToLiveRequestToBytes,
  createResponseHeader,
} from "../../proto/gen/etcdserverpb.ts";
import { id64, integer, leaseId } from "../arguments.ts";
import { withJson } from "../json.ts";
import { EtcdError, GrpcCode, ignoreLeaseNotFound, withContext } from "../errors.ts";
import type { KeepAlives } from "./keep-alives.ts";
import { type Granted, KeptLease, LEASE_NOT_FOUND, renewalDueMs } from "./kept-lease.ts";
import type { KeySpace } from "../key-space.ts";
import type { ClientPlatform } from "../platform.ts";
import type { Id, LeaseRef, ResponseHeader } from "../types.ts";
import type { CallOptions } from "../transport/channel.ts";
import { type Method, METHODS, nameOf } from "../transport/method.ts";
import { checkCallOptions } from "../transport/options.ts";
import type { Rpc } from "../transport/rpc.ts";

/** A server's minimum TTL by default. It cannot raise a TTL that a grace period has lengthened. */
const TTL_MIN_S = 2;

/** Gives work time to stop before another process can take it over. */
export interface GraceOptions {
  /**
   * Seconds that are added to the lease's TTL on the server. A lease that cannot be renewed is then
   * reported as lost at least this long before it expires. Default: 0.
   */
  readonly grace?: number;
}

/** A lease that was granted or kept alive. */
export interface LeaseResult {
  readonly header: ResponseHeader;
  readonly id: bigint;
  /** The TTL in seconds. The server raises a TTL that is below its minimum. */
  readonly ttl: number;
}

/** The remaining lifetime of a lease. */
export interface TimeToLiveResult {
  readonly header: ResponseHeader;
  readonly id: bigint;
  /** Whole seconds left; -1 when there is no such lease. */
  readonly ttl: number;
  /** Seconds it was granted; 0 when there is no such lease. */
  readonly grantedTtl: number;
  /** The attached keys, if requested; unordered. */
  readonly keys: readonly Uint8Array[];
}

/** All leases, ordered by expiry. */
export interface LeaseListResult {
  readonly header: ResponseHeader;
  readonly leases: readonly bigint[];
}

/** What the client and all its namespaces share. */
export interface LeaseParts {
  readonly rpc: Rpc;
  readonly platform: ClientPlatform;
  readonly keepAlives: KeepAlives;
}

/** The Lease API. A lease's keys are deleted when it ends. Methods reject with `EtcdError`. */
export class Lease {
  #rpc: Rpc;
  #platform: ClientPlatform;
  #keepAlives: KeepAlives;
  #space: KeySpace;

  constructor({ rpc, platform, keepAlives }: LeaseParts, space: KeySpace) {
    this.#rpc = rpc;
    this.#platform = platform;
    this.#keepAlives = keepAlives;
    this.#space = space;
  }

  /** For recipes: the leases that they have given up, and whose revocation is under way. */
  static abandonedOf(lease: Lease): Set<bigint> {
    return lease.#keepAlives.abandoned;
  }

  /**
   * Grants a lease. The server chooses the id unless `options.id` is set.
   * @example
   * ```ts
   * const lease = await client.lease.grant(30);
   * await client.kv.put("offers/1", "open", { lease });
   * ```
   */
  grant(
    ttlSeconds: number,
    options: { readonly id?: Id } & CallOptions = {},
  ): Promise<LeaseResult> {
    return this.#grant(METHODS.leaseGrant, ttlSeconds, options);
  }

  async #grant(
    method: Method,
    ttlSeconds: number,
    options: { readonly id?: Id } & CallOptions,
  ): Promise<LeaseResult> {
    const request = encodeLeaseGrantRequestToBytes({
      ttl: integer(ttlSeconds, "ttl (in seconds)"),
      id: id64(options.id ?? 0n, "id"),
    });
    const reply = await this.#rpc.unary(method, request, options);
    const { header, id, ttl } = decodeLeaseGrantResponse(reply, 0, reply.length);
    return withJson({ header: header ?? createResponseHeader(), id, ttl });
  }

  /**
   * Revokes a lease, which deletes its keys. If this client keeps the lease, it counts as lost at
   * once, because another process can have its locks before the response arrives.
   */
  async revoke(lease: LeaseRef, options: CallOptions = {}): Promise<{ header: ResponseHeader }> {
    const id = leaseId(lease);
    const request = encodeLeaseRevokeRequestToBytes({ id });
    this.#keepAlives.end(id, new EtcdError(GrpcCode.notFound, LEASE_NOT_FOUND));
    const reply = await this.#rpc.unary(METHODS.leaseRevoke, request, options);
    const { header } = decodeLeaseRevokeResponse(reply, 0, reply.length);
    return withJson({ header: header ?? createResponseHeader() });
  }

  async timeToLive(
    lease: LeaseRef,
    options: { readonly keys?: boolean } & CallOptions = {},
  ): Promise<TimeToLiveResult> {
    const id = leaseId(lease);
    const request = encodeLeaseTimeToLiveRequestToBytes({ id, keys: options.keys ?? false });
    const reply = await this.#rpc.unary(METHODS.leaseTimeToLive, request, options);
    const answer = decodeLeaseTimeToLiveResponse(reply, 0, reply.length);
    const { header = createResponseHeader(), ttl, grantedTTL } = answer;
    return withJson({
      header,
      id,
      ttl,
      grantedTtl: grantedTTL,
      keys: this.#space.within(answer.keys),
    });
  }

  async list(options: CallOptions = {}): Promise<LeaseListResult> {
    const request = encodeLeaseLeasesRequestToBytes({});
    const reply = await this.#rpc.unary(METHODS.leaseLeases, request, options);
    const { header, leases } = decodeLeaseLeasesResponse(reply, 0, reply.length);
    return withJson({
      header: header ?? createResponseHeader(),
      leases: leases.map(({ id }) => id),
    });
  }

  /** Renews a lease once. Rejects with `LeaseNotFound` when it does not exist. */
  async keepAliveOnce(lease: LeaseRef, options: CallOptions = {}): Promise<LeaseResult> {
    const id = leaseId(lease);
    const request = encodeLeaseKeepAliveRequestToBytes({ id });
    for await (const reply of this.#rpc.stream(METHODS.leaseKeepAlive, request, options)) {
      const { header, ttl } = decodeLeaseKeepAliveResponse(reply, 0, reply.length);
      if (ttl <= 0) {
        const call = nameOf(METHODS.leaseKeepAlive);
        throw withContext(new EtcdError(GrpcCode.notFound, LEASE_NOT_FOUND), { call });
      }
      return withJson({ header: header ?? createResponseHeader(), id, ttl });
    }
    throw new EtcdError(GrpcCode.unavailable, "the keep-alive ended without an answer");
  }

  /**
   * Grants a lease and renews it in the background until it is released, revoked or lost. A kept
   * lease keeps the process alive.
   * @example
   * ```ts
   * const lease = await client.lease.keep(10);
   * lease.on("lost", (reason) => console.error(reason));
   * await client.kv.put("workers/1", "up", { lease });
   * ```
   */
  async keep(
    ttlSeconds: number,
    options: { readonly id?: Id } & GraceOptions & CallOptions = {},
  ): Promise<KeptLease> {
    checkCallOptions(options, { id: "other", grace: "other" });
    const { grace = 0, ...grantOptions } = options;
    const { id: wantedId, ...callOptions } = grantOptions;
    if (integer(grace, "grace (in seconds)") < 0)
      throw new RangeError("grace must not be negative");
    const ownTtl = integer(ttlSeconds, "ttl (in seconds)");
    const wholeTtl = grace === 0 ? ownTtl : Math.max(ownTtl, TTL_MIN_S) + grace;
    const grant = async (): Promise<Granted> => {
      const grantedMs = this.#platform.monotonicMs();
      const method = wantedId === undefined ? METHODS.sessionGrant : METHODS.leaseGrant;
      const { id, ttl } = await this.#grant(method, wholeTtl, grantOptions);
      return { id, ttl: ttl - grace, grantedMs, grace };
    };
    const granted = await grant();
    const keep = (lease: Granted) => new KeptLease(this, this.#keepAlives, this.#platform, lease);
    if (this.#platform.monotonicMs() < renewalDueMs(granted)) return keep(granted);
    // The wait for a slow cluster counts against the TTL, and may have left too little of it.
    return this.#resume(granted.id, grace, callOptions).catch(async (error: unknown) => {
      ignoreLeaseNotFound(error);
      return keep(await grant());
    });
  }

  /** Like `keep`, for an existing lease. Rejects with `LeaseNotFound` if it does not exist. */
  resume(lease: LeaseRef, options: CallOptions = {}): Promise<KeptLease> {
    return this.#resume(lease, 0, options);
  }

  async #resume(lease: LeaseRef, grace: number, options: CallOptions): Promise<KeptLease> {
    const grantedMs = this.#platform.monotonicMs();
    const { id, ttl } = await this.keepAliveOnce(lease, options);
    const granted = { id, ttl: ttl - grace, grantedMs, grace };
    return new KeptLease(this, this.#keepAlives, this.#platform, granted);
  }
}
