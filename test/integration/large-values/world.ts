import { setTimeout as sleep } from "node:timers/promises";
import type { Process, ProcessCluster } from "../../compat/cluster/processes.ts";
import { Tally } from "../../sim/seeds/tally.ts";
import { waitFor } from "../../until.ts";
import { History } from "./history.ts";
import { WrongAnswer } from "./values.ts";

/** The interval at which a client looks whether its wait is over. */
export const POLL_MS = 20;
/** Writers never stop altogether, because a fault may wait for a reader that waits for writes. */
const IDLE_MS = 1500;
/** Only a hang takes this long, even on a busy machine. */
const PATIENCE_MS = 120_000;
/** An ordinary member logs the first text, and the leader of a shard the second. */
const RAFT_SNAPSHOT = /"(applied snapshot|sent a Raft snapshot)"/;

/** What the clients and the faults of one run share. */
export class World {
  readonly cluster: ProcessCluster;
  readonly hasShards: boolean;
  readonly history = new History();
  /** The checks and faults that have happened. */
  readonly tally = new Tally();
  /** The errors with which faults have ended calls. */
  readonly errors = new Tally();
  /** The number of values that were made. */
  sequence = 0;
  /** No member has compacted beyond this revision. */
  compacted = 1;
  /** Clients run at full speed up to this revision, and slowly beyond it. */
  wantedRevision = 0;
  /** Null while a fault may change the leader. */
  leader: Process | null = null;
  lastFault = "none";
  raftSnapshots = 0;
  /** Tells the clients to stop. */
  readonly end = new AbortController();
  /** The first failure. It ends the run. */
  failure: Error | null = null;

  constructor(cluster: ProcessCluster, hasShards: boolean) {
    this.cluster = cluster;
    this.hasShards = hasShards;
    for (const member of cluster.members) this.#observe(member);
  }

  get isOver(): boolean {
    return this.end.signal.aborted;
  }

  fail(error: Error): void {
    this.failure ??= error;
    this.end.abort();
  }

  /** Starts a member again. */
  launch(member: Process): void {
    this.cluster.launch(member);
    this.#observe(member);
  }

  /** Like `until`, but it rejects as soon as the run has failed. */
  until<T>(what: string, look: () => Promise<T | null | false>) {
    const lookUnlessFailed = async () => {
      if (this.failure !== null) throw new Error("the run has failed");
      return look();
    };
    return waitFor(what, lookUnlessFailed, PATIENCE_MS);
  }

  /** Lets the clients run at full speed for `count` more revisions. */
  async write(count: number): Promise<void> {
    const wanted = this.history.revision + count;
    this.wantedRevision = Math.max(this.wantedRevision, wanted);
    await this.until(`revision ${wanted}`, async () => this.history.revision >= wanted);
  }

  /** Waits until other clients have written `count` revisions, or the run is over. */
  async stall(count: number): Promise<void> {
    const wanted = this.history.revision + count;
    while (this.history.revision < wanted && !this.isOver) await sleep(POLL_MS);
  }

  /** Pauses a writer while no writes are wanted, so that a slow start costs no more CPU time. */
  async idle(): Promise<void> {
    for (let waitedMs = 0; waitedMs < IDLE_MS; waitedMs += POLL_MS) {
      if (this.isOver || this.history.revision < this.wantedRevision) return;
      await sleep(POLL_MS);
    }
  }

  #observe(member: Process): void {
    const child = member.child!;
    child.stderr!.on("data", (text: string) => {
      if (RAFT_SNAPSHOT.test(text)) this.raftSnapshots += 1;
    });
    child.on("close", (code, signal) => {
      if (member.child !== child) return;
      const message = `${member.name} has ended by itself with ${signal ?? code}`;
      this.fail(this.history.revision > 1 ? new WrongAnswer(message) : new Error(message));
    });
  }
}
