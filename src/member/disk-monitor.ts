// A hung disk reports no error. This file notices it by the age of the running operation.

import { DISK_HUNG_MS, DISK_STALLED_MS } from "../platform/disk.ts";
import type { Counter } from "../platform/metrics.ts";
import type { Platform } from "../platform/platform.ts";
import { decodeTxnRequest } from "../proto/gen/etcdserverpb.ts";
import type { Interceptor } from "../rpc/call.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import type { PathWith } from "../rpc/methods.ts";
import { isReadOnly } from "../rpc/reads.ts";
import { NO_REFUSALS, type Refusal } from "../rpc/refusal.ts";
import { isLongTxn } from "../state/kv/txn/long-txn.ts";

/** The interval between checks. It is well below the age at which an operation counts as hung. */
const CHECK_MS = 1000;
const REMEDY =
  "Check the device and the file system of the data directory, for example with dmesg. " +
  "The member continues by itself when the operation ends.";
const SERVING_TEXT =
  "this member's disk does not complete its writes, so it serves only while the other members " +
  "store them; check the device and the file system of the data directory";

const COMMIT_STALLED: Refusal = {
  name: "COMMIT_STALLED",
  message:
    "a quorum answers, but does not store new writes; check the disks of the other members, " +
    "for example with skeinctl endpoint status --cluster",
  refusesReads: false,
};

/** The common writes. The others, such as changes of users, time out as they do in etcd. */
const REFUSED_METHODS: ReadonlySet<string> = new Set<PathWith<"effect", "write">>([
  "etcdserverpb.KV/Put",
  "etcdserverpb.KV/DeleteRange",
  "etcdserverpb.KV/Compact",
  "etcdserverpb.Lease/LeaseGrant",
  "etcdserverpb.Lease/LeaseRevoke",
]);

/**
 * What a member does with writes while its disk is hung.
 * - `serves`: it can still apply what the other members commit.
 * - `holds`: they wait as on etcd, unless `Redirects` sends their client elsewhere.
 * - `refuses`: it has shards or belongs to a federation, and so can redirect nobody.
 */
export type WithoutDisk = "serves" | "holds" | "refuses";

/** What the monitor needs from the member's current replica. */
export interface MonitoredReplica {
  /** True if linearizable reads wait for committed entries that are not applied yet. */
  isBehind(): boolean;
  /** See `Replica.diskWaitMs`. */
  diskWaitMs(): number;
  withoutDisk(): WithoutDisk;
  /** See `Availability.isCommitStalled`. */
  isCommitStalled(): boolean;
  /** Passes the leadership to another member, if this one leads. Always calls `done`. */
  handOver(done: () => void): void;
}

/** Reports a disk that has stopped making progress, and refuses calls that must not wait for it. */
export class DiskMonitor {
  readonly #platform: Pick<Platform, "clock" | "disk" | "logger">;
  readonly #dispatcher: Dispatcher;
  readonly #replica: MonitoredReplica;
  readonly #hangs: Counter;
  /**
   * A check must find the disk `stalled` before it can count as hung. An operation is also old
   * just after the whole process was paused, and then it ends at once.
   */
  #state: "working" | "stalled" | "logged" = "working";
  #isHandingOver = false;
  #isReadHung = false;
  /** For reads, what the state `stalled` is for other operations. */
  #isReadStalled = false;
  #timer: number;

  constructor(
    platform: Pick<Platform, "clock" | "disk" | "logger" | "metrics">,
    dispatcher: Dispatcher,
    replica: MonitoredReplica,
  ) {
    const { clock, disk, metrics } = platform;
    this.#platform = platform;
    this.#dispatcher = dispatcher;
    this.#replica = replica;
    metrics.sampled(
      {
        name: "skein_disk_oldest_operation_age_seconds",
        help: "For how long the oldest outstanding disk operation has been running.",
        type: "gauge",
      },
      () => disk.operationAgeMs() / 1000,
    );
    this.#hangs = metrics.counter({
      name: "skein_disk_hangs_total",
      help: "Times that a disk operation was still running after 5 s.",
    });
    metrics.sampled(
      {
        name: "skein_disk_oldest_read_age_seconds",
        help: "For how long the oldest background read of uncached data has been running.",
        type: "gauge",
      },
      () => disk.reads.ageMs / 1000,
    );
    metrics.sampled(
      {
        name: "skein_disk_fetched_blocks_total",
        help: "Blocks that were read in the background, because they were not cached.",
        type: "counter",
      },
      () => disk.reads.fetchedBlocks,
    );
    dispatcher.addRefusals(() => {
      if (this.#isHung()) return [diskHung(replica)];
      return replica.isCommitStalled() ? [COMMIT_STALLED] : NO_REFUSALS;
    });
    this.#timer = clock.startTimer(CHECK_MS, this.#check);
  }

  stop(): void {
    this.#platform.clock.cancelTimer(this.#timer);
  }

  #isHung(): boolean {
    return this.#state !== "working" && this.#ageMs() >= DISK_HUNG_MS;
  }

  /** The age of the oldest operation that holds up all writes. */
  #ageMs(): number {
    return Math.max(this.#platform.disk.operationAgeMs(), this.#replica.diskWaitMs());
  }

  readonly #check = (): void => {
    const { clock, logger } = this.#platform;
    this.#timer = clock.startTimer(CHECK_MS, this.#check);
    this.#checkReads();
    const ageMs = this.#ageMs();
    // Give up the leadership on a hung disk. `LeaderPolicy` does so sooner, but it watches only the
    // writes of the Raft log.
    if (this.#isHung() && !this.#isHandingOver) {
      this.#isHandingOver = true;
      this.#replica.handOver(() => (this.#isHandingOver = false));
    }
    if (this.#state === "working") {
      if (ageMs < DISK_STALLED_MS) return;
      this.#state = "stalled";
      this.#dispatcher.intercept(this.#gate);
    } else if (ageMs < DISK_STALLED_MS) {
      if (this.#state === "logged") logger.log("info", "the disk makes progress again");
      this.#state = "working";
      this.#dispatcher.removeInterceptor(this.#gate);
    } else if (this.#state === "stalled" && ageMs >= DISK_HUNG_MS) {
      this.#state = "logged";
      this.#hangs.add(1);
      logger.log("error", "a disk operation is hung", {
        age: `${(ageMs / 1000).toFixed(1)}s`,
        remedy: REMEDY,
      });
    }
  };

  /** Outside apply, a hung read is no reason to refuse anything: only its own callers wait. */
  #checkReads(): void {
    const { disk, logger } = this.#platform;
    disk.reads.dispatch();
    const { ageMs, pendingBlocks } = disk.reads;
    const isHung = this.#isReadStalled && ageMs >= DISK_HUNG_MS;
    this.#isReadStalled = ageMs >= DISK_STALLED_MS;
    if (isHung === this.#isReadHung) return;
    this.#isReadHung = isHung;
    if (!isHung) return logger.log("info", "reads of the disk make progress again");
    this.#hangs.add(1);
    logger.log("error", "a read of the disk is hung; requests for uncached data wait", {
      age: `${(ageMs / 1000).toFixed(1)}s`,
      "waiting-blocks": pendingBlocks,
      remedy: REMEDY,
    });
  }

  /** Registered only while the disk is stalled, so that it costs a healthy member nothing. */
  readonly #gate: Interceptor = {
    admit: ({ method, frontEnd }, bytes, start, end) => {
      // A lock that was given up must still be able to delete its key through the leader.
      if (!this.#isHung() || frontEnd?.isInProcess === true) return null;
      if (method.path === "etcdserverpb.Maintenance/Defragment") return WIRE_ERRORS.diskHung;
      if (this.#replica.withoutDisk() !== "refuses") return null;
      const isWrite =
        method.path === "etcdserverpb.KV/Txn"
          ? !isLongTxn(bytes, start, end) && !isReadOnly(decodeTxnRequest(bytes, start, end))
          : REFUSED_METHODS.has(method.path);
      return isWrite ? WIRE_ERRORS.diskHung : null;
    },
  };
}

function diskHung(replica: MonitoredReplica): Refusal {
  const isServing = replica.withoutDisk() === "serves";
  return {
    name: "DISK_HUNG",
    message: isServing ? SERVING_TEXT : WIRE_ERRORS.diskHung.message.replace("skein: ", ""),
    refusesReads: replica.isBehind(),
    refusesOnlyMaintenance: isServing,
    explainsNoLeader: true,
  };
}
