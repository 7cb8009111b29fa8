import type { Group } from "../../consensus/group/group.ts";
import { TermHistory } from "../../consensus/group/term-history.ts";
import type { Platform } from "../../platform/platform.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { Service } from "../../service/service.ts";
import { type Alarms, AlarmType } from "../../state/membership/alarms.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { MemberConfig } from "../config.ts";
import { raiseCorrupt } from "../corruption/monitor.ts";
import { quorumOf } from "../repair/member-hashes.ts";
import { saveHistory } from "../storage/history-file.ts";

const REMEDY =
  "Some members were wiped, rolled back, restored or started on a wrong --data-dir, and each " +
  "side may have writes that the other lacks. Keep all data directories, and choose one side. " +
  "If it has no majority, stop all members, and start one of that side with --force-new-cluster. " +
  "Otherwise move the other side's directories aside, start those members with --rejoin, and run " +
  "skeinctl alarm disarm.";

const OTHER_HISTORY: Refusal = {
  name: "OTHER_HISTORY",
  message: `this member's data has another history than that of its peers. ${REMEDY}`,
  refusesReads: true,
};

export interface ForkGuardOptions {
  readonly platform: Platform;
  readonly config: MemberConfig;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly history: TermHistory;
  readonly group: () => Group;
  readonly service: () => Service;
}

/**
 * Keeps Raft away from peers whose log has forked from this member's. Raft would append their
 * entries to this member's data, or replace the data by their snapshot.
 */
export class ForkGuard {
  readonly #options: ForkGuardOptions;
  readonly #reconnect: () => void;
  /** The members that were refused at their last request. */
  readonly #forked = new Set<bigint>();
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
    return this.isOutnumbered ? [OTHER_HISTORY] : NO_REFUSALS;
  }

  /** Whether to serve a Raft request of peer `id`, which has presented the history `text`. */
  admits(id: bigint, text: string): boolean {
    const { platform, history, membership } = this.#options;
    if (!history.hasForkedFrom(TermHistory.parse(text))) {
      this.#forked.delete(id);
      return true;
    }
    if (membership.get(id) === undefined) return false;
    if (!this.#forked.has(id)) {
      this.#forked.add(id);
      const fields = { "remote-peer-id": id.toString(16), remedy: REMEDY };
      platform.logger.log("error", "refusing a member whose data has another history", fields);
    }
    this.#raiseAlarm(id);
    return false;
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
