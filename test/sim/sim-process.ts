import { MetricsRegistry } from "../../src/base/metrics/registry.ts";
import { restartConfig, Restarts } from "../../src/member/repair/restarts.ts";
import { OtherLayoutError } from "../../src/replica/start-error.ts";
import { givenConfig, SILENT, SimMember, type SimMemberOptions } from "./sim-member.ts";

/** What becomes of a simulated process. After `die` of its newest run, no event follows. */
export interface ProcessEvents {
  /**
   * A run was built: the first, or one that restarts the member for a repair. Its `replica` exists
   * once `host.isOpen` is true. Calls wait until it serves.
   */
  readonly onRun: (member: SimMember) => void;
  readonly onRepair?: () => void;
  readonly onServing?: () => void;
  /** The process has exited, because its start was refused or after a fatal fault. */
  readonly onExit: (error: Error) => void;
}

/** Starts a member with the real sequence of start, repair and restart, in virtual time. */
export function startProcess(options: SimMemberOptions, events: ProcessEvents): void {
  const { clock, disk, shards, logger = SILENT } = options;
  const { onRepair = () => {}, onServing = () => {} } = events;
  const given = givenConfig(options);
  const first = shards?.controlConfig(disk, given) ?? given;
  let runs = 0;
  const newRun = (metrics: MetricsRegistry, isRestart: boolean): SimMember => {
    const config = isRestart ? restartConfig(first, []) : first;
    const seed = options.seed + 500 * runs++;
    const member = new SimMember({ ...options, seed }, { config, metrics, onRepair });
    events.onRun(member);
    return member;
  };
  const onClosed = (error: Error | null): void => {
    if (!(error instanceof OtherLayoutError)) return events.onExit(error!);
    shards!.adoptLayout(disk, given, error);
    startProcess(options, events);
  };
  const platform = { clock, logger, metrics: new MetricsRegistry() };
  new Restarts(platform, newRun, { onServing, onClosed }).start();
}
