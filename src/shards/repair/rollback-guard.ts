// A majority of one group can be a minority of the cluster. If its directories are rolled back, it
// elects a leader that lacks acknowledged writes, and only the ledger remembers them.

import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import { raiseCorrupt } from "../../replica/corruption/monitor.ts";
import type { Control } from "../node/control.ts";
import type { GroupDriver } from "../node/group-driver.ts";
import type { GroupMachine } from "../node/group-machine.ts";
import type { GroupRepairOptions } from "./options.ts";

const REMEDY =
  "A majority of this group's members runs on outdated directories. Keep all directories, and " +
  "stop all members. Run skeinutl shard export on the directories that were not rolled back, " +
  "and restore its snapshot with skeinutl snapshot restore --shards.";

interface Node {
  readonly raft: MultiRaft<GroupMachine>;
  readonly driver: GroupDriver;
}

/**
 * Invariant: a replica proposes nothing before it has executed every slot that was resolved when
 * its process started. A new write could otherwise take the slot, and the revision, of a lost one.
 */
export class RollbackGuard {
  readonly #options: GroupRepairOptions;
  readonly #node: Node;
  /** The resolved slots of each group, after the first read index of the control group. */
  #resolved: ReadonlyMap<number, number> | null = null;
  /** Where that read index is in flight. A replica that was replaced may never answer. */
  #readingAt: Control | null = null;
  /** For replicas that have applied all committed entries: the ledger's `logged` before that. */
  readonly #caughtUp = new WeakMap<GroupMachine, number>();
  #nextCheckMs = 0;

  constructor(options: GroupRepairOptions, node: Node) {
    this.#options = options;
    this.#node = node;
  }

  /** True if the local replica of `group` may propose commands, and report its leadership. */
  readonly mayPropose = (group: number): boolean => {
    const executed = this.#node.raft.stateMachine(group)?.state.progress.executed ?? -1;
    return this.#resolved !== null && executed >= (this.#resolved.get(group) ?? 0);
  };

  /** Call at the start, and at every heartbeat. */
  tick(nowMs: number): void {
    const { control, config } = this.#options;
    if (this.#resolved === null) return this.#readLedger();
    if (nowMs < this.#nextCheckMs) return;
    this.#nextCheckMs = nowMs + config.electionTimeoutMs;
    for (const group of control().ledger.routing.all) {
      const machine = this.#node.raft.stateMachine(group);
      if (machine?.needsSnapshot === false && !this.mayPropose(group)) this.#check(group, machine);
    }
  }

  #readLedger(): void {
    const { control, host } = this.#options;
    if (this.#readingAt === control()) return;
    const { ledger } = (this.#readingAt = control());
    const onCurrent = (): void => {
      this.#resolved = new Map(ledger.routing.all.map((it) => [it, ledger.count(it).resolved]));
      this.#node.driver.report();
    };
    host().service.clusterReads.add(onCurrent, () => (this.#readingAt = null));
  }

  /**
   * Slots are lost if the replica has all committed entries and all resolutions, and still cannot
   * execute them. It has all resolutions if the ledger has forgotten none since the read index.
   */
  #check(group: number, machine: GroupMachine): void {
    const { platform, control, host, memberId } = this.#options;
    const { raft, driver } = this.#node;
    const { logged } = control().ledger.count(group);
    if (this.#caughtUp.get(machine) === logged && driver.isIdle(group)) {
      const fields = { group, remedy: REMEDY };
      platform.logger.log("error", "a group has lost acknowledged writes", fields);
      raiseCorrupt(platform.logger, host().service, memberId, `group ${group} has lost writes`);
      return void this.#caughtUp.delete(machine);
    }
    raft.readIndex(group, (error) => {
      if (error !== null) return;
      this.#caughtUp.set(machine, logged);
      driver.changed(group);
    });
  }
}
