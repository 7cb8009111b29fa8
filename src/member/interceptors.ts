import type { LogFile } from "../platform/log-file.ts";
import type { ProcessPlatform } from "../platform/sched/resources.ts";
import type { MemberConfig } from "../replica/config.ts";
import { StartError } from "../replica/start-error.ts";
import { AnonymousStreams } from "../rpc/anonymous-streams.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import { SlowCalls } from "../rpc/slow-calls.ts";

/**
 * Registers the interceptors. The optional ones are loaded only if configured. Resolves
 * with the function that closes them.
 * @throws StartError, by rejection, if the audit log cannot be opened.
 */
export async function installInterceptors(
  config: MemberConfig,
  platform: ProcessPlatform,
  dispatcher: Dispatcher,
): Promise<() => Promise<void>> {
  if (config.trustedProxies.length > 0) {
    const { forwardedCallers } = await import("../rpc/forwarded-callers.ts");
    dispatcher.intercept(forwardedCallers(dispatcher.sink, config.trustedProxies));
  }
  const slowMs = config.warningUnaryRequestDurationMs;
  dispatcher.intercept(new SlowCalls(platform, slowMs, dispatcher.slowCalls));
  if (config.rateLimitPerAddress > 0 || config.rateLimitPerUser > 0) {
    const { RateLimiter } = await import("../rpc/rate-limiter.ts");
    dispatcher.intercept(new RateLimiter(config, platform));
  }
  dispatcher.intercept(new AnonymousStreams(platform.memory.account("anonymousStreams")));
  const parts: { close(): Promise<void> }[] = [];
  if (config.auditLog !== "") {
    const { AuditLog } = await import("../rpc/audit/audit-log.ts");
    const audit = new AuditLog(platform, openAuditFile(config, platform), {
      fileBytes: config.auditLogRotation.maxSizeBytes,
      // A member that is still opening its storage must assume so.
      isAuthEnabled: () => dispatcher.service?.isAuthEnabled ?? true,
    });
    dispatcher.intercept(audit);
    parts.push(audit);
  }
  if (config.tracing !== null) {
    const { openTracer } = await import("../platform/node/diagnostics/tracer.ts");
    const { Tracing } = await import("../rpc/tracing.ts");
    const tracer = openTracer(config.tracing, platform.logger);
    dispatcher.intercept(new Tracing(tracer));
    parts.push(tracer);
    platform.logger.log("info", "distributed tracing setup enabled");
  }
  return async () => {
    await Promise.all(parts.map((part) => part.close()));
  };
}

function openAuditFile(config: MemberConfig, { openLogFile }: ProcessPlatform): LogFile {
  try {
    if (openLogFile === undefined) throw new Error("the platform has no log files");
    return openLogFile(config.auditLog, config.auditLogRotation);
  } catch (error) {
    throw new StartError(
      `cannot open the audit log ${config.auditLog}: ${(error as Error).message}`,
      "Give --audit-log a file that this user may write, or a pipe that has a reader.",
      error,
    );
  }
}
