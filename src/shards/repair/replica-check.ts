// Looks for damage in one replica: reads its file against the checksums, and compares its keys with
// those of the other replicas.

import { DiskWait, retrying } from "../../platform/disk-reads.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import { DiskError } from "../../platform/disk.ts";
import type { StepOutcome } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { WHOLE_CLUSTER } from "../../replica/corruption/verdicts.ts";
import { damagedPart, reasonOf } from "../../replica/repair/damage.ts";
import { hasEtcdChecks, hashTimeoutMs, type Verdict } from "../../replica/repair/member-hashes.ts";
import { ROUND_BYTES } from "../../replica/repair/scrubber.ts";
import {
  ATTEMPTS,
  BYTES_PER_INTERVAL,
  COPY_CHECK_MS,
  FIRST_CHECK_MS,
} from "../../replica/repair/self-check.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { PageScrub } from "../../storage/bolt/checksums/page-scrub.ts";
import type { GroupMachine } from "../node/group-machine.ts";
import type { Link } from "../node/link.ts";
import type { GroupFile } from "../store/group-file.ts";
import { hashingKeys, verdictOf } from "./comparison.ts";
import type { GroupRepairOptions } from "./options.ts";

/** What the checks of one member share. */
export interface CheckContext extends GroupRepairOptions {
  readonly raft: MultiRaft<GroupMachine>;
  readonly link: Link;
  readonly onVerdict: (kind: Verdict["kind"]) => void;
  readonly onAlarm: (member: bigint, reason: string) => void;
}

interface Comparison {
  readonly revision: number;
  /** The replica has all of `revision` when it has executed this many slots. */
  readonly slots: number;
  readonly untilMs: number;
  /** By member, including this one. Null if a member has no hash to give. */
  readonly hashes: Map<bigint, pb.ReplicaHash | null>;
  phase: "waiting" | "hashing" | "over";
}

/**
 * It lives as long as its file. A replica that is asked for a hash joins that comparison, so each
 * replica hashes once. Each decides only about itself.
 */
export class ReplicaCheck {
  readonly file: GroupFile;
  /** The damage that was found. With `isOutvoted`, reads of the file return wrong values. */
  damage: { readonly reason: string; readonly isOutvoted: boolean } | null = null;
  readonly #context: CheckContext;
  readonly #group: number;
  readonly #pages: PageScrub;
  #comparison: Comparison | null = null;
  #compareAtMs: number;
  #scrubAtMs: number;
  /** The slots that the last comparison has confirmed; -1 if it has confirmed nothing. */
  #confirmedSlots = -1;
  /** Comparisons in a row that confirmed nothing, and that showed a reason for the alarm. */
  #attempts = 0;
  #differences = 0;

  constructor(context: CheckContext, group: number, file: GroupFile) {
    const { selfRepairIntervalMs } = context.config;
    const firstMs = file.origin.value!.isCopy ? COPY_CHECK_MS : FIRST_CHECK_MS;
    this.file = file;
    this.#context = context;
    this.#group = group;
    this.#pages = file.backend.newScrub();
    this.#compareAtMs = this.#after(Math.min(firstMs, selfRepairIntervalMs));
    this.#scrubAtMs = this.#after(selfRepairIntervalMs);
  }

  /** False once the replica was removed, or has another file. */
  get isCurrent(): boolean {
    const machine = this.#context.raft.stateMachine(this.#group);
    return machine?.file === this.file && !machine.needsSnapshot;
  }

  /** Call at every heartbeat. */
  tick(nowMs: number): void {
    const { ledger } = this.#context.control();
    if (this.damage !== null) return;
    if (nowMs >= this.#scrubAtMs) this.#scrub();
    const comparison = this.#comparison;
    if (comparison !== null && comparison.phase !== "over") this.#continue(comparison, nowMs);
    else if (nowMs >= this.#compareAtMs && ledger.routing.all.includes(this.#group)) {
      if (ledger.count(this.#group).resolved > this.#confirmedSlots) this.#begin(ledger.revision);
    }
  }

  /** The hash for another replica. Null if there will be none, undefined if there is none yet. */
  hashAt(revision: number): pb.ReplicaHash | null | undefined {
    const { control, memberId } = this.#context;
    const { ledger } = control();
    if (revision > ledger.revision) return undefined;
    if (this.damage !== null || !ledger.routing.all.includes(this.#group)) return null;
    const last = this.#comparison;
    if (last !== null && revision < last.revision) return null;
    const hasFailed = last?.phase === "over" && !last.hashes.get(memberId);
    if (revision !== last?.revision || hasFailed) this.#begin(revision);
    const own = this.#comparison!.hashes.get(memberId);
    return own && this.#withOrigin(own.hash);
  }

  #begin(revision: number): void {
    const { config, control } = this.#context;
    const requestMs = proposalTimeoutMs(config.electionTimeoutMs);
    // All replicas of this member may be hashing at the same time.
    const untilMs = this.#after(
      hashTimeoutMs(requestMs, config.shardReplicas * this.file.sizeBytes),
    );
    const slots = control().ledger.count(this.#group).resolved;
    this.#comparison = { revision, slots, untilMs, hashes: new Map(), phase: "waiting" };
  }

  #continue(comparison: Comparison, nowMs: number): void {
    const { raft, link, memberId, isReachable } = this.#context;
    const { revision, slots, hashes, untilMs } = comparison;
    const { progress, keys } = this.file.state;
    if (comparison.phase === "waiting" && progress.executed >= slots) {
      comparison.phase = "hashing";
      this.#inBackground(
        hashingKeys(keys.store, revision, nowMs),
        () => this.#comparison === comparison && comparison.phase === "hashing",
        (hash) => hashes.set(memberId, hash === null ? null : this.#withOrigin(hash)),
      );
    }
    const { voters } = raft.status(this.#group)!;
    const awaited = voters.filter((id) => id !== memberId && !hashes.has(id) && isReachable(id));
    if (nowMs >= untilMs || (awaited.length === 0 && hashes.has(memberId))) {
      return this.#conclude(comparison, voters);
    }
    const request: pb.Request = {
      group: this.#group,
      slots: 0,
      kind: { case: "hash", value: revision },
    };
    for (const id of awaited) {
      link.ask(id, request, ({ status, hash }) => {
        if (status !== pb.AnswerStatus.IN_DOUBT && !hashes.has(id)) hashes.set(id, hash ?? null);
      });
    }
  }

  #conclude(comparison: Comparison, voters: readonly bigint[]): void {
    const { config, memberId, onVerdict } = this.#context;
    const { hashes, slots } = comparison;
    const verdict = hashes.get(memberId) ? verdictOf(memberId, voters, hashes) : null;
    const isConfirmed = verdict?.kind === "agreed" && verdict.isConfirmed;
    comparison.phase = "over";
    this.#confirmedSlots = isConfirmed ? slots : -1;
    this.#attempts = isConfirmed ? 0 : this.#attempts + 1;
    const intervals = Math.max(
      1,
      (config.shardReplicas * this.file.sizeBytes) / BYTES_PER_INTERVAL,
    );
    const isRepeated = this.#attempts % ATTEMPTS > 0;
    this.#compareAtMs = this.#after(
      isRepeated ? config.electionTimeoutMs : intervals * config.selfRepairIntervalMs,
    );
    if (verdict === null) return;
    onVerdict(verdict.kind);
    if (verdict.kind === "outvoted" || verdict.kind === "undecided") {
      return this.#differs(comparison, verdict);
    }
    if (isConfirmed || verdict.kind === "majority") this.#differences = 0;
    if (!isConfirmed || !this.file.origin.value!.isCopy) return;
    this.file.origin.update({ isCopy: false });
    this.file.changed();
  }

  /** Other keys prove damage only after the same log. Otherwise they may be the only copy. */
  #differs({ revision, hashes }: Comparison, verdict: Verdict): void {
    const { config, memberId, onAlarm } = this.#context;
    const reason = `the replicas of group ${this.#group} differ at revision ${revision}`;
    const majority = verdict.kind === "outvoted" ? verdict.majority : [];
    const { history } = hashes.get(memberId)!;
    const isProven = majority.some(({ member }) => hashes.get(member.id)!.history === history);
    if (isProven && (config.selfRepair === "on" || !hasEtcdChecks(config))) {
      this.damage = { reason: `${reason}, and this one is in the minority`, isOutvoted: true };
    } else if (++this.#differences % ATTEMPTS === 0) {
      const suspect = majority.length > 0 ? memberId : WHOLE_CLUSTER;
      onAlarm(suspect, `${reason}, and no repair is possible or allowed`);
    }
  }

  #withOrigin(hash: number): pb.ReplicaHash {
    const { isCopy, history } = this.file.origin.value!;
    return { hash, isCopy, history };
  }

  #scrub(): void {
    const { platform, config } = this.#context;
    const { path } = this.file;
    this.#scrubAtMs = this.#after(config.selfRepairIntervalMs);
    const atMs = this.#scrubAtMs;
    if (platform.disk.existsSync(path)) {
      const work = scrubbing(this.#pages, ROUND_BYTES / config.shardReplicas);
      this.#inBackground(
        work,
        () => this.#scrubAtMs === atMs,
        () => {},
      );
    } else this.#found(`${path} was deleted`);
  }

  /** Runs `work`, which reads the file, for as long as the file is open and `isWanted` holds. */
  #inBackground<T>(
    work: Sliced<T | null>,
    isWanted: () => boolean,
    done: (result: T | null) => void,
  ): void {
    const { scheduler, logger, disk } = this.#context.platform;
    const step = (): StepOutcome => {
      try {
        const next = this.isCurrent && isWanted() ? disk.reads.step(work) : work.return(null);
        if (next instanceof DiskWait) return next;
        if (next.done !== true) return "again";
        done(next.value);
      } catch (error) {
        if (damagedPart(error) !== null) this.#found(reasonOf(error as Error));
        else if (error instanceof DiskError) {
          logger.log("warn", "cannot verify a file of this member", { error: error.message });
        } else throw error;
      }
      return "done";
    };
    scheduler.add({ step });
  }

  #found(reason: string): void {
    this.damage ??= { reason, isOutvoted: false };
    this.#context.platform.logger.log("error", "a file of this member is damaged", {
      error: reason,
      remedy:
        "It is repaired when the voters and the members of this member's groups are connected.",
    });
  }

  /** With jitter, so that one replica begins a comparison and the others join it. */
  #after(delayMs: number): number {
    const { clock, random } = this.#context.platform;
    return clock.monotonicMs() + delayMs * (1 + random.uint32() / 2 ** 32 / 10);
  }
}

/** Verifies the next `bytesMax` of a file, or the rest of it. @throws BoltError, DiskError */
function* scrubbing(pages: PageScrub, bytesMax: number): Sliced<null> {
  for (let bytes = 0; ; yield) {
    bytes += yield* retrying(() => pages.verify());
    if (pages.isAtStart || bytes >= bytesMax) return null;
  }
}
