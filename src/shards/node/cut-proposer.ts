// The control group's leader collects the reports of all groups, and proposes them as one cut.
import type { Clock } from "../../platform/clock.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import type { Control } from "./control.ts";

/** The least time between two cuts under load. Every member stores and applies each cut. */
const CUT_INTERVAL_MS = 3;
/** A cut that numbers fewer writes than this shows a light load, which should not wait. */
const BUSY_WRITES = 16;

/**
 * Invariant: at most one cut of this member is in flight. Reports may be lost, and are repeated.
 */
export class CutProposer {
  readonly #clock: Clock;
  readonly #control: () => Control;
  /** The newest report of each group. */
  readonly #reports = new Map<number, pb.Report>();
  /** Where a cut is due or in flight. A replica that was replaced may never answer. */
  #busyAt: Control | null = null;
  #isStopped = false;

  constructor(clock: Clock, control: () => Control) {
    this.#clock = clock;
    this.#control = control;
  }

  add(reports: readonly pb.Report[]): void {
    const control = this.#control();
    for (const report of reports) {
      if (!control.ledger.isNews(report)) continue;
      this.#reports.set(report.group, merged(report, this.#reports.get(report.group)));
    }
    if (this.#busyAt === control || this.#reports.size === 0) return;
    this.#busyAt = control;
    this.#clock.defer(this.#propose);
  }

  stop(): void {
    this.#isStopped = true;
  }

  readonly #propose = (): void => {
    if (this.#isStopped) return;
    const control = this.#control();
    const clock = this.#clock;
    const { ledger } = control;
    const reports = [...this.#reports.values()].filter((report) => ledger.isNews(report));
    this.#reports.clear();
    this.#busyAt = reports.length > 0 ? control : null;
    if (reports.length === 0) return;
    const startMs = clock.monotonicMs();
    const before = ledger.revision;
    control.propose({ case: "cut", value: { reports } }, () => {
      const leftMs = Math.floor(startMs + CUT_INTERVAL_MS - clock.monotonicMs());
      const isBusy = ledger.revision - before >= BUSY_WRITES;
      if (isBusy && leftMs > 0) clock.startTimer(leftMs, this.#propose);
      else clock.defer(this.#propose);
    });
  };
}

/** Each part of a report is a fact by itself. The slots belong with their policy and barrier. */
function merged(a: pb.Report, b: pb.Report | undefined): pb.Report {
  if (b === undefined) return a;
  const { group, slots, policy, barrier } =
    (a.barrier - b.barrier || a.slots - b.slots) > 0 ? a : b;
  const { leader, term } = a.term > b.term ? a : b;
  return { group, slots, policy, barrier, leader, term, logged: Math.max(a.logged, b.logged) };
}
