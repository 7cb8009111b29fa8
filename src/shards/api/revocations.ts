// Ends leases that have keys. Many leases share one freeze of their groups (docs/design/shards.md).
import { RETRY_MS } from "../../platform/sched/retry.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { AuthInfo } from "../../state/auth/auth-store.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { refusedByAlarm } from "../../state/kv/gate.ts";
import type { Coordinator } from "./coordinator.ts";
import type { CutReader } from "./cut-reader.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";
import type { Freezes } from "./freezes.ts";
import type { GroupClient } from "./group-client.ts";
import type { Permissions } from "./permissions.ts";
import type { Sequencer } from "./sequencer.ts";

/** The revocations of one commit. A group remembers twice as many. */
const ROUND_LEASES_MAX = 256;
/** A group that seems up counts as absent after this many election timeouts without a leader. */
const ABSENT_TIMEOUTS = 2;

export interface RevocationsOptions {
  readonly host: KeySpaceHost;
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly sequencer: Sequencer;
  readonly coordinator: Coordinator;
  readonly permissions: Permissions;
}

/** A LeaseRevoke entry for which this member waits. */
interface Pending {
  readonly requestId: number;
  readonly revocation: pb.Revocation;
  readonly user: AuthInfo;
  readonly untilMs: number;
}

/**
 * A revocation takes a revision only if the lease has keys, which the groups tell while they are
 * frozen. A group that is absent gets a barrier instead, and deletes its keys when it can.
 *
 * Invariant: a user without the root role revokes only while all groups of the lease are frozen,
 * because the right to do so depends on its keys.
 */
export class Revocations {
  readonly #options: RevocationsOptions;
  /** By log index, oldest first. */
  readonly #pending = new Map<number, Pending>();
  #isRunning = false;
  /** Rounds that have failed in a row. Each asks other replicas. */
  #failures = 0;

  constructor(options: RevocationsOptions) {
    this.#options = options;
    // A revocation can wait for seconds here, and a new leader cancels it. Clients would take a TTL
    // of -1 for the end of a lease that then lives on.
    options.host.lessor.secondsLeftMin = 0;
  }

  add(requestId: number, revocation: pb.Revocation, user: AuthInfo): void {
    const { host, flows } = this.#options;
    const untilMs = flows.nowMs + proposalTimeoutMs(host.config.electionTimeoutMs);
    this.#pending.set(revocation.index, { requestId, revocation, user, untilMs });
    if (!this.#isRunning) this.#run();
  }

  /** The ledger has ended a lease, and is at `revision` after that. */
  revoked({ index }: pb.Revocation, revision: number): void {
    const pending = this.#pending.get(index);
    if (pending === undefined) return;
    this.#pending.delete(index);
    this.#options.host.service.results.leaseRevoked(pending.requestId, revision);
  }

  #run(): void {
    const { flows } = this.#options;
    this.#isRunning = this.#pending.size > 0 && !flows.isStopped;
    if (this.#isRunning) flows.run(this.#round(), () => this.#run());
  }

  *#round(): Flow<void> {
    const { host, flows, client, coordinator, permissions } = this.#options;
    // The entries that are applied together share the round.
    yield* flows.sleep(0);
    const valid = [...this.#pending.values()].filter((pending) => this.#isValid(pending));
    const patienceMs = ABSENT_TIMEOUTS * host.config.electionTimeoutMs;
    const silent = yield* client.unconfirmed(this.#groupsOf(valid), flows.nowMs + patienceMs);
    const isAbsent = (group: number): boolean => silent.includes(group);
    const canEnd = (pending: Pending): boolean =>
      permissions.isExempt(pending.user) || !this.#groupsOf([pending]).some(isAbsent);
    const round = valid.filter(canEnd).slice(0, ROUND_LEASES_MAX);
    const groups = this.#groupsOf(round);
    const absent = groups.filter(isAbsent);
    const frozen = groups.filter((it) => !isAbsent(it));
    // A round that gives up loses its place among the freezes, so the next one waits longer.
    const waitMs =
      this.#failures > 0 ? proposalTimeoutMs(host.config.electionTimeoutMs) : patienceMs;
    const attempt = { groups: frozen, untilMs: flows.nowMs + waitMs, tries: this.#failures };
    const end = (held: Freezes, cut: CutReader) => this.#end(held, cut, { round, frozen, absent });
    const isOver = groups.length > 0 && (yield* coordinator.tryFrozen(attempt, end));
    this.#failures = isOver === true ? 0 : this.#failures + 1;
    if (isOver !== true && this.#pending.size > 0) yield* flows.sleep(RETRY_MS.request);
  }

  *#end(
    held: Freezes,
    cut: CutReader,
    { round, frozen, absent }: { round: Pending[]; frozen: number[]; absent: number[] },
  ): Flow<true> {
    const { flows, permissions } = this.#options;
    yield* flows.all(round.map((pending) => this.#authorize(pending, cut.untilMs)));
    const allowed = round.filter(({ revocation }) => this.#pending.has(revocation.index));
    if (allowed.length === 0) return true;
    const leases = allowed.map(({ revocation }) => revocation.lease);
    const used = yield* cut.leasesWithKeys(leases, frozen);
    const revocations = allowed.map(({ revocation, user }) => {
      const hasKeys = used.includes(revocation.lease);
      return { ...revocation, hasKeys, allowsAbsent: permissions.isExempt(user) };
    });
    yield* held.decide({ revocations, absent }, cut.untilMs);
    return true;
  }

  *#authorize(pending: Pending, untilMs: number): Flow<void> {
    const { host, permissions } = this.#options;
    const { user, revocation } = pending;
    const refusal = () => refusedByAlarm(host.alarms, "leaseRevoke", 0);
    try {
      yield* permissions.check(
        { user, right: "delete", leases: [revocation.lease], refusal },
        untilMs,
      );
    } catch (error) {
      if (!(error instanceof Failure) || error.code === "timeout") throw error;
      this.#fail(pending, error.code);
    }
  }

  /** Fails a revocation that can no longer succeed, or has timed out. */
  #isValid(pending: Pending): boolean {
    const { host, sequencer, flows } = this.#options;
    const { lease, since, term } = pending.revocation;
    const isLate = term !== host.group.appliedTerm || flows.nowMs >= pending.untilMs;
    if (sequencer.ledger.leaseGroups(lease)?.since !== since) this.#fail(pending, "leaseNotFound");
    // After "timeout", the leader would never again try to revoke an expired lease.
    else if (isLate) this.#fail(pending, "leaderFailed");
    else return true;
    return false;
  }

  #fail({ revocation, requestId }: Pending, error: RequestError): void {
    const { results } = this.#options.host.service;
    if (this.#pending.delete(revocation.index)) results.failed(requestId, error);
  }

  /** Ascending. */
  #groupsOf(all: readonly Pending[]): number[] {
    const { ledger } = this.#options.sequencer;
    const groups = all.flatMap(
      ({ revocation }) => ledger.leaseGroups(revocation.lease)?.groups ?? [],
    );
    return [...new Set(groups)].sort((a, b) => a - b);
  }
}
