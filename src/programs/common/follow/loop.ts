// Starts one link after another, and is the one place that decides what a failure leads to.

import { AssertionError } from "../../../base/assert.ts";
import { type Client, EtcdError } from "../../../client/index.ts";
import { pause } from "../../../client/transport/pause.ts";
import type { Logger } from "../../../platform/logger.ts";
import { backoffMs } from "../../../platform/sched/retry.ts";
import { CONNECTIONS_LOST, FollowError, HistoryError, isBug } from "./failure.ts";
import type { CallLimits, FollowLink } from "./link.ts";

/** What a program does in each attempt. */
export interface Attempts<Link extends FollowLink> {
  newLink(): Link;
  /** Loads a copy, and keeps it current until the link ends. An exception ends the link. */
  follow(link: Link): Promise<unknown>;
  /** Is told why a link has ended, unless the loop was stopped. See `isBug`. */
  onFailure(reason: unknown, link: Link): void;
}

/** Follows the cluster for the lifetime of a program. */
export class FollowLoop {
  readonly #client: Client;
  readonly #logger: Logger;
  readonly #stopping = new AbortController();
  #link: FollowLink | null = null;
  /** The ids in the last list of members. */
  #memberIds: readonly bigint[] = [];
  /** True if a connection has begun or ended since that list. */
  #isListDue = false;

  /** `client` must not have connected yet. */
  constructor(client: Client, logger: Logger) {
    this.#client = client;
    this.#logger = logger;
    // A restore restarts all members, so one connection that stays open rules it out. Without
    // such a connection, a revision may belong to another history, and no watch may just resume.
    const connected = new Set<string>();
    client.on("connected", ({ endpoint }) => {
      connected.add(endpoint);
      this.#isListDue = true;
    });
    client.on("disconnected", ({ endpoint }) => {
      this.#isListDue = true;
      if (!connected.delete(endpoint) || connected.size > 0) return;
      if (this.#link?.canResume) this.#link.suspend();
      else this.#link?.end(new HistoryError(CONNECTIONS_LOST));
    });
    client.closed.addEventListener("abort", () => this.stop());
  }

  /** Ends the current link, and starts no other. Closing the client does the same. */
  stop(): void {
    const reason = new FollowError("the program is shutting down");
    this.#stopping.abort(reason);
    this.#link?.end(reason);
  }

  /**
   * Resolves after `stop`. A bug is logged with its stack, and the next attempt starts from a new
   * copy. @throws AssertionError, which must end the process.
   */
  async run<Link extends FollowLink>(attempts: Attempts<Link>): Promise<void> {
    const { signal } = this.#stopping;
    for (let failures = 0; !signal.aborted; failures++) {
      const link = attempts.newLink();
      this.#link = link;
      link.compareMembers = (limits) => this.#compareMembers(limits);
      await attempts.follow(link).catch(link.end);
      const reason: unknown = link.signal.reason;
      if (reason instanceof AssertionError) throw reason;
      if (isBug(reason)) this.#logBug(reason);
      else if (link.hasWorked) failures = 0;
      if (signal.aborted) return;
      attempts.onFailure(reason, link);
      const pauseMs = pauseAfter(reason, failures);
      if (pauseMs > 0) await pause(this.#client.platform, pauseMs, signal);
    }
  }

  /**
   * A forced start restarts only one member, which may lack writes, while the connections to the
   * others stay open. It removes all other members.
   */
  async #compareMembers(limits: CallLimits): Promise<void> {
    if (!this.#isListDue) return;
    this.#isListDue = false;
    const list = await this.#client.cluster.memberList(limits).catch((error: unknown) => {
      if (error instanceof EtcdError && error.code === "PermissionDenied") return null;
      this.#isListDue = true;
      throw error;
    });
    if (list === null) return;
    const before = this.#memberIds;
    this.#memberIds = list.members.map(({ id }) => id);
    const kept = before.filter((id) => this.#memberIds.includes(id));
    if (kept.length < Math.min(before.length, 2))
      throw new HistoryError("members were removed, perhaps by a forced start");
  }

  #logBug(reason: unknown): void {
    this.#logger.log("error", "failed to keep a copy of the keys; reading them again", {
      error: reason instanceof Error ? reason.stack : String(reason),
      remedy: "This is a bug in Skein. Please report it with this log entry.",
    });
  }
}

function pauseAfter(reason: unknown, failures: number): number {
  if (reason instanceof EtcdError && reason.code === "Compacted" && failures === 0) return 0;
  // Other failures are likely to recur, and each attempt reads all keys.
  const isOutage = reason instanceof EtcdError || reason instanceof HistoryError;
  return backoffMs(isOutage ? "connection" : "background", failures);
}
