import type { Group } from "../../consensus/group/group.ts";
import { TermHistory } from "../../consensus/group/term-history.ts";
import { HISTORY_FIELD, type Identity } from "../../consensus/transport/identity.ts";
import type { Platform } from "../../platform/platform.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { Service } from "../../service/service.ts";
import { type Alarms, AlarmType } from "../../state/membership/alarms.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { MemberConfig } from "../config.ts";
import { raiseCorrupt } from "../corruption/monitor.ts";
import { quorumOf } from "../repair/member-hashes.ts";
import { forkRemedy } from "../start-error.ts";
import { saveHistory } from "../storage/history-file.ts";

export interface ForkGuardOptions {
  readonly platform: Platform;
  readonly config: MemberConfig;
  readonly start: Pick<Identity, "memberId" | "clusterId">;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly history: TermHistory;
  readonly group: () => Group;
  readonly service: () => Service;
}

/**
 * Decides for every channel between members whether a peer's log has forked from this member's.
 * Raft would append its entries to this member's data, or replace the data by its snapshot.
 */
export class ForkGuard {
  readonly #options: ForkGuardOptions;
  readonly #reconnect: () => void;
  /** The members that were refused at their last request. */
  readonly #forked = new Set<bigint>();
  /** The history at each member's last request, and the own version that it was found to fit. */
  readonly #presented = new Map<bigint, { readonly theirs: TermHistory; version: number }>();
  #alarmMs = Number.NEGATIVE_INFINITY;
  #savedVersion = -1;
  #isSaving = false;
  #isSuspicious = false;

  /** `reconnect` closes all streams, so that the peers present their histories again. */
  constructor(options: ForkGuardOptions, reconnect: () => void) {
    this.#options = options;
    this.#reconnect = reconnect;
  }

  /** True if so many voters have another history that the rest can elect no leader. */
  get isOutnumbered(): boolean {
    if (this.#forked.size === 0) return false;
    const members = this.#options.membership.list();
    const rest = members.filter(({ id, isLearner }) => !isLearner && !this.#forked.has(id));
    return rest.length < quorumOf(members);
  }

  /** For `Dispatcher.refusals`. The side that has a leader shows the CORRUPT alarm instead. */
  refusals(): readonly Refusal[] {
    if (!this.isOutnumbered) return NO_REFUSALS;
    const remedy = forkRemedy(this.#options.config);
    const message = `this member's data has another history than that of its peers. ${remedy}`;
    return [{ name: "OTHER_HISTORY", message, refusesReads: true, explainsNoLeader: true }];
  }

  /** The header fields by which a peer's guard can judge a request of this member. */
  historyFields(): HeadField[] {
    const { start, history } = this.#options;
    return [
      ["X-Server-From", start.memberId.toString(16)],
      ["X-Etcd-Cluster-ID", start.clusterId.toString(16)],
      [HISTORY_FIELD, String(history)],
    ];
  }

  /** Whether to serve a request of peer `id`, which has presented the history `text`. */
  admits(id: bigint, text: string): boolean {
    const { platform, config, history, membership } = this.#options;
    const theirs = TermHistory.parse(text);
    const isMember = membership.get(id) !== undefined;
    if (isMember) this.#presented.set(id, { theirs, version: -1 });
    if (!history.hasForkedFrom(theirs)) {
      this.#forked.delete(id);
      return true;
    }
    if (!isMember) return false;
    if (!this.#forked.has(id)) {
      this.#forked.add(id);
      const fields = { "remote-peer-id": id.toString(16), remedy: forkRemedy(config) };
      platform.logger.log("error", "refusing a member whose data has another history", fields);
    }
    this.#raiseAlarm(id);
    return false;
  }

  /**
   * Whether an open stream may still carry data to or from peer `id`. It turns false with the
   * commit by which this member forks, before the peer can know. Cheap enough for every frame.
   */
  stillAdmits(id: bigint): boolean {
    const { history } = this.#options;
    const presented = this.#presented.get(id);
    if (presented === undefined || presented.version === history.version) return true;
    if (history.hasForkedFrom(presented.theirs)) return false;
    presented.version = history.version;
    return true;
  }

  /** Whether Raft may see `message`. A log can also fork while its streams are open. */
  accepts(message: Message): boolean {
    const isForked = this.#forked.size > 0 && this.#forked.has(message.from);
    if (!isForked && !this.#showsFork(message)) return true;
    this.#isSuspicious = true;
    return false;
  }

  /** Call once a tick. */
  tick(): void {
    if (this.#isSuspicious) this.#reconnect();
    this.#isSuspicious = false;
    const { platform, config, history, membership } = this.#options;
    const { version } = history;
    // A single member has no peer to compare with. It saves its history when it gets one.
    if (this.#isSaving || version === this.#savedVersion || membership.list().length < 2) return;
    this.#isSaving = true;
    const place = { disk: platform.disk, dataDir: config.dataDir };
    saveHistory(place, String(history), "own", (isSaved) => {
      this.#isSaving = false;
      if (isSaved) this.#savedVersion = version;
    });
  }

  /** Without a fork, the current leader has every committed entry (Raft paper, section 5.4). */
  #showsFork({ type, term, index, entries, reject }: Message): boolean {
    const group = this.#options.group();
    if (type === MessageType.appResp) {
      return !reject && group.isLeader && term === group.term && index > group.lastIndex;
    }
    if (type !== MessageType.app || term < group.term || index >= group.commitIndex) return false;
    return entries.some((entry) => this.#options.history.rulesOut(entry));
  }

  /** The side with a leader stops its writes, until an operator has chosen between the sides. */
  #raiseAlarm(id: bigint): void {
    const { platform, config, alarms, group, service } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (group().leader === 0n || nowMs - this.#alarmMs < config.electionTimeoutMs) return;
    if (alarms.list(AlarmType.corrupt).length > 0) return;
    this.#alarmMs = nowMs;
    raiseCorrupt(platform.logger, service(), id, "its data has another history");
  }
}
