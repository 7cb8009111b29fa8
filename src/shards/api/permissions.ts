// The permission checks of a coordinator. The rules are those of the ordinary Authorizer, which
// lacks only the keys of leases: the groups have them.

import { createPutRequest } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { AuthInfo } from "../../state/auth/auth-store.ts";
import type { AuthorizedRequest } from "../../state/kv/authorizer.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { CallMemories, CallMemory } from "./call-memory.ts";
import { Failure, failOn, type Flow, type Flows } from "./flows.ts";
import type { Sequencer } from "./sequencer.ts";
import { settled, type GroupClient } from "./group-client.ts";

/** What a user must be allowed to do with every key of a lease. */
export type LeaseRight = "read" | "write" | "delete";

/** What a request needs to be allowed. */
export interface Demand {
  /** A call is identified again for each check, as its user may have changed. */
  readonly user: CallId | AuthInfo;
  readonly right: LeaseRight;
  readonly leases: readonly bigint[] | "all";
  /** The other rules, by the local state. */
  readonly refusal?: (user: AuthInfo) => RequestError | null;
}

export interface PermissionsOptions {
  readonly host: KeySpaceHost;
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly sequencer: Sequencer;
  readonly memories: CallMemories;
}

/** Checks writes and the use of leases. */
export class Permissions {
  readonly #options: PermissionsOptions;

  constructor(options: PermissionsOptions) {
    this.#options = options;
  }

  /** @throws Failure for a bad token. */
  userOf(user: Demand["user"]): AuthInfo {
    if (typeof user === "object") return user;
    const identity = this.#options.host.service.access.authenticator.identify(user);
    if (typeof identity === "string") throw new Failure(identity);
    return identity;
  }

  /** True if the keys of leases cannot matter: for root, and while authentication is disabled. */
  isExempt(user: Demand["user"]): boolean {
    const { access } = this.#options.host.service;
    const { authorizer } = this.#options.host;
    const info = typeof user === "object" ? user : access.authenticator.identify(user);
    return typeof info === "object" && authorizer.checkRoot(info) === null;
  }

  /**
   * When it returns, `demand` is met under the member's present policy, which may be out of date.
   * A refusal never is.
   * @throws Failure
   */
  *check(demand: Demand, untilMs: number): Flow<void> {
    yield* this.#check(demand, untilMs);
    if (typeof demand.user !== "object")
      this.#options.host.service.access.record(demand.user, null);
  }

  *#check(demand: Demand, untilMs: number): Flow<void> {
    const { sequencer, memories } = this.#options;
    const { user, right, leases, refusal = () => null } = demand;
    const needsKeys = (): boolean => leases.length > 0 && !this.isExempt(user);
    if (refusal(this.userOf(user)) === null && !needsKeys()) return;
    using request = typeof user === "object" ? undefined : memories.forRequest(user);
    yield* sequencer.catchUp(untilMs);
    for (;;) {
      const { policy } = sequencer;
      const info = this.userOf(user);
      failOn(refusal(info));
      if (needsKeys())
        this.checkKeys(info, right, yield* this.#suspects(info, demand, untilMs, request));
      if (policy === sequencer.policy) return;
    }
  }

  /** Checks keys that belong to a lease. @throws Failure */
  checkKeys(user: Demand["user"], right: LeaseRight, keys: readonly Uint8Array[]): void {
    if (keys.length === 0 || this.isExempt(user)) return;
    const { authorizer } = this.#options.host;
    const info = this.userOf(user);
    for (const key of keys) failOn(authorizer.check(info, requestFor(right, key)));
  }

  /** Some keys of the leases. If any of their keys is forbidden, one of these is. */
  *#suspects(
    user: AuthInfo,
    { right, leases }: Demand,
    untilMs: number,
    request?: CallMemory,
  ): Flow<Uint8Array[]> {
    const { host, sequencer, flows } = this.#options;
    const { ledger } = sequencer;
    // An old token permits nothing.
    const isCurrent = user.authRevision >= host.authStore.revision;
    const account = isCurrent ? host.authStore.account(user.username) : null;
    const permitted = account?.[right === "read" ? "read" : "write"].ranges ?? [];
    // A delete denial lies within the permitted ranges.
    const needsAll = right === "delete" && Boolean(account?.undeletable);
    const wanted = needsAll ? {} : { leaseKeysMax: 1, leaseKeysExcept: [...permitted] };
    const read = (group: number, fields: Partial<pb.Read>): Flow<Uint8Array[]> =>
      this.#keys(group, { ...wanted, ...fields }, untilMs, request);
    const reads =
      leases === "all"
        ? ledger.routing.all.map((group) => read(group, { allLeases: true }))
        : leases.flatMap((lease) => {
            return (ledger.leaseGroups(lease)?.groups ?? []).map((group) => read(group, { lease }));
          });
    return (yield* flows.all(reads)).flat();
  }

  *#keys(
    group: number,
    fields: Partial<pb.Read>,
    untilMs: number,
    request?: CallMemory,
  ): Flow<Uint8Array[]> {
    // Keys of leases are read from the newest state, which no compaction removes.
    const value = { ...pb.createRead(), ...fields, revision: Number.MAX_SAFE_INTEGER };
    const answer = yield* this.#options.client.read(group, value, untilMs, request);
    return settled(answer).leaseKeys;
  }
}

function requestFor(right: LeaseRight, key: Uint8Array): AuthorizedRequest {
  const range = { key, rangeEnd: EMPTY_BYTES };
  if (right === "read") return { case: "read", value: range };
  if (right === "write") return { case: "put", value: { ...createPutRequest(), key } };
  return { case: "deleteRange", value: { ...range, prevKv: false } };
}
