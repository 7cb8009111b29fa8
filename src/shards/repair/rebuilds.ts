// Decides at the start whether a replica may use its file, and follows the rebuild if it may not.
// Damage that a running member finds leads here too, through a restart
// (docs/design/shards.md#placement).

import { newSpan } from "../../base/span.ts";
import { damaged } from "../../consensus/multi/files.ts";
import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { ReplicaInfo } from "../../consensus/multi/types.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { Counter } from "../../platform/metrics.ts";
import { StartError } from "../../replica/start-error.ts";
import { sharedDirOf } from "../node/directory.ts";
import type { GroupMachine, MachineStart } from "../node/group-machine.ts";
import type { GroupFile } from "../store/group-file.ts";
import { RESTORED_KEY } from "../store/group-files.ts";
import type { GroupRepairOptions } from "./options.ts";

/** Election timeouts without an intact replica after which the member stops, as without shards. */
const PATIENCE_TIMEOUTS = 20;
/** A rebuild logs what it waits for after each of this many election timeouts. */
const LOG_EVERY_TIMEOUTS = 5;
const FOREIGN = "belongs to another group, member or cluster";
const RESTORE = "restore a snapshot or a backup with skeinutl snapshot restore --shards.";

interface Rebuild {
  readonly reason: string;
  /** It is complete when the replica has executed this many slots. */
  readonly slots: number;
  /** When an intact replica was last reachable. */
  sourceSeenMs: number;
}

/** Invariant: a replica uses only a file that it has written itself, and that its log continues. */
export class Rebuilds {
  readonly #options: GroupRepairOptions;
  readonly #logThrottle: LogThrottle;
  readonly #running = new Map<number, Rebuild>();
  readonly #completed: Counter;

  constructor(options: GroupRepairOptions) {
    const { metrics } = options.platform;
    this.#options = options;
    this.#logThrottle = new LogThrottle(LOG_EVERY_TIMEOUTS * options.config.electionTimeoutMs);
    this.#completed = metrics.counter({
      name: "skein_shard_repairs_total",
      help: "Damaged replicas of groups that this member has rebuilt.",
    });
    const help = "Damaged replicas of groups that this member is rebuilding.";
    const gauge = { name: "skein_shard_repairs_in_progress", help, type: "gauge" } as const;
    metrics.sampled(gauge, () => this.#running.size);
  }

  /**
   * Call before a replica opens its file. Sets a damaged file aside.
   * @throws StartError if no repair is allowed or possible; DiskError.
   */
  check(group: number, info: ReplicaInfo): MachineStart {
    const { platform, config, files, layout, control } = this.#options;
    const reason = this.#problemOf(group, info);
    if (reason !== null) {
      const file = files.all.get(group);
      const refusal = this.#refusalOf(group, info, reason);
      if (refusal !== null) {
        // Closing the file would otherwise commit it.
        file?.seal();
        throw refusal;
      }
      if (file === undefined || !isBlank(file)) files.setAside(group);
      const fields = { group, error: reason, "set-aside-in": `${sharedDirOf(config)}/damaged` };
      platform.logger.log("warn", "a replica of this member is damaged; rebuilding it", fields);
      const nowMs = platform.clock.monotonicMs();
      const slots = control().ledger.count(group).resolved;
      this.#running.set(group, { reason, slots, sourceSeenMs: nowMs });
      // The line above counts as the first report about this rebuild.
      this.#logThrottle.admit(nowMs, "rebuild", group);
    }
    if (info.hasSnapshot) return "snapshot";
    // A log that was never truncated rebuilds the file by itself.
    const isLogEnough = info.neededIndex === 0 && !layout.beginsWithKeys(group);
    return reason === null || isLogEnough ? "file" : "lost";
  }

  /**
   * Call at the start. Judges the files of groups that have no replica in the log. Only a file that
   * this log's replica has written proves that the log has lost the group. Any other is set aside.
   * An empty log may have replaced the one that wrote the files, so every used file counts then.
   * @throws DamagedFileError if the log has lost a group; DiskError.
   */
  checkStrayFiles(raft: MultiRaft<GroupMachine>): void {
    const { platform, config, files } = this.#options;
    const directory = raft.usedDirectory;
    const dir = sharedDirOf(config);
    for (const group of [...files.all.keys(), ...files.damaged.keys()]) {
      const file = files.all.get(group);
      if (raft.status(group) !== undefined || file?.state.progress.index === 0) continue;
      if (directory === null || (file !== undefined && belongsTo(file, group, { directory }))) {
        throw damaged(`${dir}/log`, `it has lost group ${group}`);
      }
      const error = files.damaged.get(group) ?? `${file!.path} ${FOREIGN}`;
      if (config.selfRepair === "off") {
        file?.seal();
        throw new StartError(
          `this member has no replica of group ${group}, and self-repair is off: ${error}`,
          `Move the files of that group out of ${dir}/groups.`,
        );
      }
      files.setAside(group);
      const fields = { group, error, "set-aside-in": `${dir}/damaged` };
      platform.logger.log("warn", "set aside a file that no replica of this member uses", fields);
    }
  }

  /** Call at every heartbeat. */
  tick(raft: MultiRaft<GroupMachine>, nowMs: number): void {
    const { platform, config, onFatal } = this.#options;
    for (const [group, rebuild] of this.#running) {
      const machine = raft.stateMachine(group);
      if (machine === undefined) {
        this.#running.delete(group);
        continue;
      }
      if (!machine.needsSnapshot && machine.state.progress.executed >= rebuild.slots) {
        this.#running.delete(group);
        this.#completed.add(1);
        platform.logger.log("warn", "repaired a replica of this member; check its disk", { group });
        continue;
      }
      const { lost, leader } = raft.status(group)!;
      const lacksSource = lost.includes(raft.id) && !this.hasSource(raft, group);
      if (!lacksSource) rebuild.sourceSeenMs = nowMs;
      if (nowMs - rebuild.sourceSeenMs > PATIENCE_TIMEOUTS * config.electionTimeoutMs) {
        return onFatal(this.#noSourceError(group, rebuild.reason));
      }
      if (!this.#logThrottle.isDue(nowMs, "rebuild", group)) continue;
      const awaited = leader === null ? "a leader of the group" : "the leader's data";
      const fields = { group, "waiting-for": lacksSource ? "an intact replica" : awaited };
      platform.logger.log("warn", "a replica of this member is not rebuilt yet", fields);
    }
  }

  /** True if another voter of `group` is reachable, and has not reported damage. */
  hasSource(raft: MultiRaft<GroupMachine>, group: number): boolean {
    const { voters, lost } = raft.status(group)!;
    return voters.some(
      (id) => id !== raft.id && !lost.includes(id) && this.#options.isReachable(id),
    );
  }

  #problemOf(group: number, info: ReplicaInfo): string | null {
    const { files, layout } = this.#options;
    const file = files.all.get(group);
    if (files.damaged.has(group)) return files.damaged.get(group)!;
    // The snapshot replaces the file, which after a crash may still have its sender's origin.
    if (info.hasSnapshot) return null;
    if (file === undefined) {
      const isExpected = info.isNew && !layout.beginsWithKeys(group);
      return isExpected ? null : `the file of group ${group} is missing`;
    }
    const { path, backend, state } = file;
    if (!belongsTo(file, group, info)) return `${path} ${FOREIGN}`;
    // An empty replica would apply the log as if the restored keys had never existed.
    if (layout.beginsWithKeys(group) && !backend.get("meta", RESTORED_KEY, newSpan())) {
      return `${path} lacks the keys of the restored snapshot`;
    }
    const { index } = state.progress;
    if (index >= info.neededIndex) return null;
    return `${path} ends at entry ${index}, but the replica had stored entry ${info.neededIndex}`;
  }

  #refusalOf(group: number, { isAlone, isNew }: ReplicaInfo, reason: string): StartError | null {
    if (isNew && this.#options.layout.beginsWithKeys(group)) {
      return new StartError(
        reason,
        "Move the data directory aside, and restore this member again.",
      );
    }
    if (isAlone) {
      const message = `group ${group} is damaged, and has no other replica: ${reason}`;
      return new StartError(message, `Put its file back, or ${RESTORE}`);
    }
    if (this.#options.config.selfRepair !== "off") return null;
    return new StartError(
      `the replica of group ${group} is damaged, and self-repair is off: ${reason}`,
      "With three or more replicas, start this member without --self-repair=false. With fewer, " +
        `keep the other members running, save a snapshot through one of them, and ${RESTORE}`,
    );
  }

  #noSourceError(group: number, reason: string): StartError {
    return new StartError(
      `the replica of group ${group} is damaged, and no intact replica is reachable: ${reason}`,
      "Start the other members of the group, and then this one. If all replicas are damaged, " +
        `keep the files in ${sharedDirOf(this.#options.config)}/damaged, and ${RESTORE}`,
    );
  }
}

function belongsTo(
  file: GroupFile,
  group: number,
  { directory }: Pick<ReplicaInfo, "directory">,
): boolean {
  const origin = file.origin.value;
  if (origin === null) return isBlank(file);
  // A file that a restore has made knows no directory yet.
  const isUnused = file.state.progress.index === 0;
  return origin.group === group && (origin.directory === directory || isUnused);
}

/** True for a file without data, such as that of a replica that waits for a copy. */
function isBlank({ state, backend }: GroupFile): boolean {
  return state.progress.index === 0 && !backend.changes().next();
}
