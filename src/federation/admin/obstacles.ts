/** Why a standby that follows well could still not serve writes as the primary. */
import { humanBytes } from "../../base/units.ts";
import type { Site } from "../../proto/gen/federationpb.ts";
import { refusalText } from "../../rpc/refusal.ts";
import { readStatus, STATUS_PATH } from "../../service/cluster/member-statuses.ts";
import { pollPeers } from "../../service/cluster/peer-poll.ts";
import { DISK_FULL } from "../../service/maintenance/no-space-alarm.ts";
import { type Context, Problem } from "../context.ts";
import { doubtOf } from "./difference.ts";
import { callPeer, HELLO_TIMEOUT_MS, type Links } from "../links.ts";
import { CallError, Remote } from "../remote.ts";
import type { Takeover } from "../takeover.ts";

/** A standby with less room than this would exceed its quota with the first few writes. */
const ROOM_BYTES_MIN = 4096;
/** How often a member of a standby asks the others about their storage, which fills slowly. */
export const STORAGE_POLL_MS = 5000;

/** The storage of one member. A negative quota is no limit. */
interface MemberStorage {
  readonly name: string;
  readonly isDiskShort: boolean;
  readonly sizeBytes: number;
  readonly quotaBytes: number;
}

/**
 * An obstacle refuses a switch-over, which would give up a primary that works. It stops neither
 * following nor a fail-over, after which the cluster at least serves reads and deletes. Only
 * a doubt about the data also stops an automatic fail-over.
 */
export class Obstacles {
  /** Names a standby's own obstacle, and those of the standbys on the primary. */
  readonly problem: Problem;
  readonly #context: Context;
  readonly #links: Pick<Links, "viewOf">;
  readonly #takeover: Pick<Takeover, "witnessError">;
  /** The connections of `ask` that are open. */
  readonly #remotes = new Set<Remote>();
  /** What the other members of this standby have reported in the last poll. */
  #others: readonly MemberStorage[] = [];
  /** When the next poll begins; Infinity during a poll. */
  #nextPollMs = 0;

  constructor(
    context: Context,
    links: Pick<Links, "viewOf">,
    takeover: Pick<Takeover, "witnessError">,
  ) {
    this.#context = context;
    this.#links = links;
    this.#takeover = takeover;
    this.problem = new Problem(context, "a standby cannot take over");
  }

  /** The obstacle that this member knows of its own standby, with a remedy; or empty. */
  get own(): string {
    return doubtOf(this.#context) || this.ofStorage || this.#takeover.witnessError;
  }

  /** The part of `own` that would last after a promotion. */
  get ofStorage(): string {
    const { host, config } = this.#context;
    if (!this.#isStandby) return "";
    const { quota, backend } = host.storage;
    const own = {
      name: config.name,
      isDiskShort: quota.disk.isShort,
      sizeBytes: backend.sizeBytes,
      quotaBytes: quota.configuredBytes,
    };
    return [own, ...this.#others].map(obstacleOf).find((obstacle) => obstacle !== "") ?? "";
  }

  get #isStandby(): boolean {
    const { state } = this.#context;
    return state.shared !== undefined && !state.isPrimary;
  }

  /** Call on each tick. */
  tick(): void {
    const { state, now } = this.#context;
    if (this.#isStandby && now() >= this.#nextPollMs) this.#pollStorage();
    // `Takeover` reports the witness's errors itself.
    const own = this.ofStorage === "" ? [] : [`this standby cannot take over: ${this.ofStorage}`];
    const others = state.isPrimary ? state.shared!.sites : [];
    const theirs = others.flatMap(({ id, name }) => {
      const view = this.#links.viewOf(id);
      return view?.site === id && view.obstacle !== "" ? [cannotTakeOver(name, view.obstacle)] : [];
    });
    this.problem.set([...own, ...theirs].join("; "));
  }

  /** One member over its quota stops the writes of all, and an operator may ask any member. */
  #pollStorage(): void {
    const { platform, host, now } = this.#context;
    const members = host.membership.list();
    const found: MemberStorage[] = [];
    this.#nextPollMs = Number.POSITIVE_INFINITY;
    pollPeers(platform, {
      path: STATUS_PATH,
      members,
      ownId: host.memberId,
      onResponse: (at, response) => {
        const { id, name } = members[at]!;
        const status = readStatus(response, id);
        if (status === null) return;
        const isDiskShort = status.errors.includes(refusalText(DISK_FULL));
        found.push({ name, isDiskShort, sizeBytes: status.dbSize, quotaBytes: status.dbSizeQuota });
      },
      done: () => {
        // The order of the answers must not change the text of the problem.
        this.#others = found.sort((a, b) => (a.name < b.name ? -1 : 1));
        this.#nextPollMs = now() + STORAGE_POLL_MS;
      },
    });
  }

  /**
   * Asks at each URL of a standby, because a switch-over must not rely on an old poll.
   * `done` gets the reason to refuse a switch-over, or null. A member that is down is no obstacle.
   */
  ask({ id, name, urls }: Site, done: (refusal: string | null) => void): void {
    const { platform, config } = this.#context;
    const found: string[] = [];
    if (urls.length === 0) return done(null);
    for (const url of urls) {
      const remote = new Remote(platform, config.federation.credentials, [url]);
      this.#remotes.add(remote);
      const target = { remote, timeoutMs: HELLO_TIMEOUT_MS };
      callPeer(this.#context, target, { case: "hello", value: true }, (result) => {
        remote.close();
        this.#remotes.delete(remote);
        const view = result instanceof CallError ? undefined : result.view;
        found.push(view?.site === id ? view.obstacle : "");
        if (found.length < urls.length) return;
        const obstacle = found.find((each) => each !== "");
        done(obstacle === undefined ? null : cannotTakeOver(name, obstacle));
      });
    }
  }

  stop(): void {
    for (const remote of this.#remotes) remote.close();
  }
}

function obstacleOf({ name, isDiskShort, sizeBytes, quotaBytes }: MemberStorage): string {
  if (isDiskShort) return `the disk of member ${name} is almost full; free space`;
  if (quotaBytes < 0 || sizeBytes + ROOM_BYTES_MIN < quotaBytes) return "";
  return (
    `the database of member ${name} has reached its quota of ${humanBytes(quotaBytes)}; ` +
    "raise its --quota-backend-bytes, or compact and defragment it"
  );
}

function cannotTakeOver(name: string, obstacle: string): string {
  return `the standby ${name} cannot take over: ${obstacle}`;
}
