// `skein backup`: snapshots and committed changes, to a directory or S3.

import { BackupService } from "../../programs/backup/backup-service.ts";
import type { CompareKeys } from "../../programs/backup/gaps.ts";
import { Members } from "../../programs/backup/members.ts";
import { checkFirstAnswer, requireUnencrypted } from "../../programs/backup/plaintext.ts";
import { BACKUP_KEY_FLAGS, openRepository } from "../../programs/backup/repository.ts";
import { BackupError } from "../../programs/backup/target.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { flag, type ProgramCommand } from "./command.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { clientOptions, connect } from "./connect.ts";
import { type HealthCheck, METRICS_FLAG, serveMetrics } from "./listen.ts";
import { PROCESS_FLAGS, runUntilSignal, type ProgramContext } from "./run-program.ts";

/** Shorter intervals would keep the process, the target or a member busy all the time. */
const INTERVAL_MIN_MS = 10;
/** With a longer interval, a snapshot does the same job. */
const FLUSH_INTERVAL_MAX_MS = 3_600_000;

/** The subcommand. */
export const COMMAND: ProgramCommand = {
  name: "backup",
  summary: "Stores snapshots and every committed change, for point-in-time restore.",
  flags: [
    flag("to", "string", "", "directory, or s3://BUCKET/PREFIX"),
    flag("once", "bool", "false", "store one snapshot, apply --retention and exit, as for cron"),
    flag("snapshot-interval", "duration", "6h", "time between snapshots, or runs of --once"),
    flag("flush-interval", "duration", "2s", "longest time that a change waits to be stored"),
    flag("retention", "duration", "168h", "how far back a restore can go (0: keep everything)"),
    flag("hash-interval", "duration", "1h", "time between hashes for `backup verify` (0: none)"),
    flag("status-key", "string", "/skein/backup/status", "key for the doctor (empty: none)"),
    flag("command-timeout", "duration", "5s", "how long a member may take for a read"),
    flag("allow-unencrypted", "bool", "false", "back up an encrypted member without a backup key"),
    flag("new-cluster-id", "string", "", "id of an unrelated cluster that replaces the target's"),
    ...BACKUP_KEY_FLAGS,
    ...CLIENT_FLAGS,
    METRICS_FLAG,
    ...PROCESS_FLAGS,
  ],
  required: ["to"],
  argCount: 0,
  run: ({ flags }) =>
    runUntilSignal(flags, (context) =>
      run(context, flags).catch((error: unknown) => {
        throw error instanceof BackupError ? new ToolError(Exit.error, error.message) : error;
      }),
    ),
};

async function run(context: ProgramContext, flags: FlagSet): Promise<void> {
  const { logger, metrics } = context.platform;
  const { probeTimeoutMs, ...settings } = settingsOf(flags);
  const options = clientOptions(flags);
  const endpoints = flags.list("endpoints");
  if (endpoints.length === 0) throw new UsageError("--endpoints must name at least one member");
  const memberAt = (endpoint: string) => ({
    endpoint,
    client: connect(context, { ...options, endpoints: endpoint }),
  });
  const listed = endpoints.map(memberAt);
  const repository = await openRepository(flags.text("to"), (name) => flags.text(name), {
    env: process.env,
    signal: context.signal,
    warn: (message) => logger.log("warn", message),
  });
  const mayLeak = !repository.isEncrypted && !flags.flag("allow-unencrypted");
  const members = new Members(listed, probeTimeoutMs, mayLeak ? requireUnencrypted : undefined);
  // Opening takes the target over from a running backup, so a start must not fail after that.
  let problem: HealthCheck = () => "the backup is starting";
  await serveMetrics(context, flags, () => problem());
  const limit = AbortSignal.any([context.signal, AbortSignal.timeout(probeTimeoutMs)]);
  if (mayLeak) await checkFirstAnswer(listed, limit);
  const compareKeys: CompareKeys = async (previous, next) => {
    // The state machine is loaded only if a gap has to be judged.
    const { unchangedKeysMatch } = await import("../../offline/backup/same-history.ts");
    const { realWorld } = await import("../utl/program.ts");
    const comparison = { world: realWorld(), repository, signal: context.signal };
    return unchangedKeysMatch(comparison, previous, next);
  };
  const service = await BackupService.open({
    ...settings,
    members,
    repository,
    compareKeys,
    logger,
    metrics,
  });
  problem = () => service.monitor.problem(Date.now());
  const { target, isEncrypted } = repository;
  logger.log("info", "backing up", { target: target.location, encrypted: isEncrypted });
  const ready = Promise.withResolvers<void>();
  if (!settings.isOnce) void context.serve(ready.promise);
  await service.run(context.signal, ready.resolve);
}

function settingsOf(flags: FlagSet) {
  const duration = (name: string, canBeOff = false): number => {
    const valueMs = flags.durationMs(name);
    if (valueMs >= INTERVAL_MIN_MS || (canBeOff && valueMs === 0)) return valueMs;
    throw new UsageError(`--${name} must be at least ${INTERVAL_MIN_MS}ms`);
  };
  const flushIntervalMs = duration("flush-interval");
  if (flushIntervalMs > FLUSH_INTERVAL_MAX_MS) {
    throw new UsageError("--flush-interval must be at most 1h");
  }
  const newClusterId = flags.text("new-cluster-id");
  if (!/^[0-9a-f]{0,16}$/i.test(newClusterId)) {
    throw new UsageError("--new-cluster-id must be the hexadecimal id that the backup's log names");
  }
  // Only the operator knows whether and when `--once` runs again.
  const hasSchedule = !flags.flag("once") || flags.changed("snapshot-interval");
  return {
    newClusterId: newClusterId && BigInt(`0x${newClusterId}`).toString(16),
    flushIntervalMs,
    snapshotIntervalMs: duration("snapshot-interval"),
    retentionMs: duration("retention", true),
    hashIntervalMs: duration("hash-interval", true),
    probeTimeoutMs: duration("command-timeout"),
    isOnce: flags.flag("once"),
    statusKey: hasSchedule ? flags.text("status-key") : "",
  };
}
