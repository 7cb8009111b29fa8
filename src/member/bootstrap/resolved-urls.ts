import { addressOf, comparableUrl, isHostName, joinHostPort } from "../../base/address.ts";
import type { Platform } from "../../platform/platform.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";

/** How long etcd waits for names that DNS does not know yet. */
export const RESOLVE_MS = 30_000;

/** The parts of the platform that DNS lookups use. */
export type DnsPlatform = Pick<Platform, "clock" | "resolver" | "logger">;

/** Like `comparableUrl`, but may also replace the host name with its IP address. */
export type Resolved = (url: string) => string;

/** The host name of a URL if it needs a lookup, else null. etcd does not resolve localhost. */
function nameIn(url: string): string | null {
  const address = addressOf(url);
  if (address?.kind !== "tcp" || address.host === "localhost") return null;
  return isHostName(address.host) ? address.host : null;
}

/** True if `a` and `b` differ but might resolve to the same addresses. */
export function needsResolving(a: readonly string[], b: readonly string[]): boolean {
  const isSame = a.every((url) => b.map(comparableUrl).includes(comparableUrl(url)));
  return !isSame && a.length === b.length && [...a, ...b].some((url) => nameIn(url) !== null);
}

/**
 * Resolves the hosts of `urls`. Retries for 30 s, because a name may appear only after its machine
 * has started. Calls `done` once, with etcd's error text on failure.
 */
export function resolveUrls(
  platform: DnsPlatform,
  urls: readonly string[],
  done: (resolved: Resolved | Error) => void,
): void {
  const untilMs = platform.clock.monotonicMs() + RESOLVE_MS;
  const named = [...new Set(urls)].filter((url) => nameIn(url) !== null);
  const found = new Map<string, string>();
  const next = (): void => {
    const url = named.pop();
    if (url === undefined) {
      done((each) => comparableUrl(found.get(each) ?? each));
      return;
    }
    resolveUrl(platform, { url, untilMs }, (resolved) => {
      if (resolved instanceof Error) {
        done(resolved);
        return;
      }
      found.set(url, resolved);
      next();
    });
  };
  next();
}

function resolveUrl(
  platform: DnsPlatform,
  { url, untilMs }: { readonly url: string; readonly untilMs: number },
  done: (resolved: string | Error) => void,
): void {
  const { clock, logger, resolver } = platform;
  const name = nameIn(url)!;
  const [scheme, host = ""] = comparableUrl(url).split("://");
  let logged = "";
  const attempt = (): void => {
    resolver.lookupHost(name, (address) => {
      if (typeof address === "string") {
        const authority = joinHostPort(address, parseInt(host.slice(name.length + 1), 10) || 0);
        logger.log("info", "resolved URL Host", { url, host, "resolved-addr": authority });
        done(`${scheme}://${authority}`);
        return;
      }
      const fields = { url, host, "retry-interval": "1s", error: address.message };
      if (clock.monotonicMs() + RETRY_MS.configuration <= untilMs) {
        if (fields.error !== logged) logger.log("warn", "failed to resolve URL Host", fields);
        logged = fields.error;
        clock.startTimer(RETRY_MS.configuration, attempt);
        return;
      }
      logger.log("warn", "failed to resolve URL Host; returning", fields);
      done(new Error(`failed to resolve "${url}" (${address.message})`));
    });
  };
  attempt();
}

/** Resolves a host name to one address. An IP address is returned unchanged. */
export function lookupHost(
  { resolver }: Pick<Platform, "resolver">,
  host: string,
): Promise<string | Error> {
  if (!isHostName(host)) return Promise.resolve(host);
  return new Promise((resolve) => resolver.lookupHost(host, resolve));
}
