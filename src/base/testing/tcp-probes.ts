import { existsSync, readFileSync } from "node:fs";

/** Linux reports the active timer of each socket. */
const TABLE = "/proc/net/tcp";
const ESTABLISHED = "01";
/** Kept for a connection on which nothing is in flight. */
const PROBE_TIMER = "02";
const NO_TIMER = "00";
const TICKS_PER_S = 100;

/** Whether this system reports TCP keepalive timers. */
export const CAN_READ_TCP_PROBES = existsSync(TABLE);

/**
 * Seconds until the next keepalive probe of the IPv4 connection with local port `port`; null if
 * keepalive is off. Waits until the connection has no data in flight.
 */
export async function secondsToTcpProbe(port: number): Promise<number | null> {
  const own = port.toString(16).toUpperCase().padStart(4, "0");
  for (;;) {
    for (const line of readFileSync(TABLE, "latin1").split("\n")) {
      const [, local = "", , state, , timer = ""] = line.trim().split(/\s+/);
      const [kind, ticks = ""] = timer.split(":");
      if (!local.endsWith(`:${own}`) || state !== ESTABLISHED) continue;
      if (kind === PROBE_TIMER) return Number.parseInt(ticks, 16) / TICKS_PER_S;
      if (kind === NO_TIMER) return null;
    }
    await new Promise((resolve) => setImmediate(resolve));
  }
}
