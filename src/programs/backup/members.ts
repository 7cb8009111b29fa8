import { GrpcCode } from "../../client/errors.ts";
import { type Client, EtcdError } from "../../client/index.ts";
import { Patience } from "./patience.ts";
import { Wakeup } from "./wakeup.ts";

/** Work that is silent for this long causes a probe. A change stream reports once a second. */
const QUIET_MS = 1500;
/** The client's default. A probe notices an unusable member sooner. */
const READ_TIMEOUT_MS = 30_000;
/** Other errors, such as a missing permission, do not show that the member is unusable. */
const UNUSABLE: readonly number[] = [GrpcCode.unavailable, GrpcCode.deadlineExceeded];

/** One member, for the time of one piece of work. */
export interface Session {
  readonly client: Client;
  /** Pass it to every call. It is aborted when the member is unusable, or the work has ended. */
  readonly signal: AbortSignal;
  /** Reports progress, which makes a probe unnecessary. */
  readonly progressed: () => void;
  /** Aborts the work if the connection ends. The next one could reach another history. */
  readonly requireOneConnection: () => void;
  /** Is shared by all sessions. */
  readonly patience: Patience;
}

/** A client of a single member, because a snapshot and a stream concern one member. */
export interface Member {
  readonly endpoint: string;
  readonly client: Client;
}

/** The cheapest linearizable read. On a standby, it needs the primary. @throws EtcdError */
export function confirmedRead(
  { client, signal, patience }: Pick<Session, "client" | "signal" | "patience">,
  limitMs = READ_TIMEOUT_MS,
) {
  const timeoutMs = limitMs * patience.factor;
  return client.kv.range("skein", { countOnly: true, signal, timeoutMs });
}

/** The error with which a member of Skein refuses a position of another history. */
export function otherHistory(reason: string): EtcdError {
  const text = "the position is not in this cluster's history";
  return new EtcdError(GrpcCode.failedPrecondition, text, reason);
}

/**
 * The members of the cluster. All calls of a backup go through `attempt`.
 *
 * A hash or a snapshot can take minutes, so its time limit cannot tell a busy member from one that
 * is dead, frozen or cut off. A linearizable read beside the work can.
 */
export class Members {
  readonly #members: readonly Member[];
  readonly #probeTimeoutMs: number;
  readonly #checkMember: ((session: Session) => Promise<void>) | undefined;
  /** The index of the member that has last made progress. */
  #preferred = 0;
  readonly #patience = new Patience();
  /** The members that the last survey has found in another cluster. They get no work. */
  #foreign: readonly Member[] = [];
  /** Why the last survey has found the endpoints to be wrong, or null. */
  problem: string | null = null;

  /** `checkMember` runs before each piece of work, which fails if it throws. */
  constructor(
    members: readonly Member[],
    probeTimeoutMs: number,
    checkMember?: (session: Session) => Promise<void>,
  ) {
    this.#checkMember = checkMember;
    this.#members = members;
    this.#probeTimeoutMs = probeTimeoutMs;
  }

  /** The number of endpoints. */
  get count(): number {
    return this.#members.length;
  }

  /** The members of the cluster, beginning with the one that has last made progress. */
  inTurn(): Member[] {
    const all = [
      ...this.#members.slice(this.#preferred),
      ...this.#members.slice(0, this.#preferred),
    ];
    return all.filter((member) => !this.#foreign.includes(member));
  }

  /**
   * Asks all endpoints for their cluster id, and resolves with the id of the cluster to back up.
   * Another cluster replaces `knownId` only if most endpoints answer, and all answers name it. So
   * a wrong endpoint cannot outvote members that are down. Resolves with null if there is only
   * one endpoint, which nothing can contradict.
   */
  async survey(knownId: string, signal: AbortSignal): Promise<string | null> {
    if (this.#members.length === 1) return null;
    const ids = await Promise.all(this.#members.map((member) => this.#clusterIdOf(member, signal)));
    const answers = ids.filter((id) => id !== null);
    const isAgreed = new Set(answers).size === 1 && 2 * answers.length > ids.length;
    const wanted = isAgreed ? answers[0]! : knownId;
    this.#foreign = this.#members.filter((_, at) => ids[at] !== null && ids[at] !== wanted);
    const names = this.#foreign.map(({ endpoint }) => endpoint).join(", ");
    this.problem =
      names === ""
        ? null
        : `the backup is of the cluster ${wanted}, but another cluster answers at ${names}; ` +
          "list only the members of one cluster in --endpoints";
    return wanted;
  }

  /** In hexadecimal; null if the member does not answer. */
  async #clusterIdOf({ client }: Member, signal: AbortSignal): Promise<string | null> {
    try {
      const session = { client, signal, patience: this.#patience };
      return (await confirmedRead(session, this.#probeTimeoutMs)).header.clusterId.toString(16);
    } catch (error) {
      if (error instanceof EtcdError) return null;
      throw error;
    }
  }

  /** Runs `work`, and aborts it if the member turns out to be unusable. @throws as `work`. */
  async attempt<T>(
    member: Member,
    stop: AbortSignal,
    work: (session: Session) => Promise<T>,
  ): Promise<T> {
    const ending = new AbortController();
    const signal = AbortSignal.any([stop, ending.signal]);
    let progress = 0;
    const progressed = (): void => {
      progress += 1;
      this.#preferred = this.#members.indexOf(member);
    };
    const { client } = member;
    const onDisconnected = ({ reason }: { reason: string }): void =>
      ending.abort(new EtcdError(GrpcCode.unavailable, "no connection to the member", reason));
    const requireOneConnection = (): void => void client.on("disconnected", onDisconnected);
    const session = { client, signal, progressed, requireOneConnection, patience: this.#patience };
    void this.#untilUnusable(session, () => progress).then((error) => ending.abort(error));
    try {
      if (this.#checkMember !== undefined) await this.#checkMember(session);
      return await work(session);
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      const { reason } = ending.signal;
      const failure = reason instanceof EtcdError ? reason : error;
      if (UNUSABLE.includes(failure.grpcCode)) this.#patience.failed();
      throw failure;
    } finally {
      client.off("disconnected", onDisconnected);
      ending.abort();
    }
  }

  /** Resolves with the error of a probe during which the work stood still; null at its end. */
  async #untilUnusable(session: Session, progress: () => number): Promise<EtcdError | null> {
    while (!session.signal.aborted) {
      const before = progress();
      await new Wakeup().wait(Math.min(QUIET_MS, this.#probeTimeoutMs), session.signal);
      if (progress() !== before) continue;
      const outcome = await confirmedRead(session, this.#probeTimeoutMs).catch(
        (error: unknown) => error,
      );
      const hasFailed = outcome instanceof EtcdError && UNUSABLE.includes(outcome.grpcCode);
      if (!hasFailed || progress() !== before) continue;
      const text = "the member is down, or is cut off from its quorum or its primary cluster";
      return new EtcdError(GrpcCode.unavailable, text, outcome.message);
    }
    return null;
  }
}
