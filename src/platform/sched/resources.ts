import type { Platform } from "../platform.ts";
import { MemoryBudget } from "./memory-budget.ts";
import { Scheduler } from "./scheduler.ts";

/** Of the clients' file descriptors. TLS handshakes and new connections need the rest. */
const ESTABLISHED_FRACTION = 3 / 4;
/** The same for established connections and TLS handshakes together. New ones need the rest. */
const ADMITTED_FRACTION = 0.95;
/** Incomplete TLS handshakes, of up to 16 KiB each. More could not start before they time out. */
const HANDSHAKES_MAX = 16_384;
/** Little memory lowers that limit no further than to a full listen backlog. */
const HANDSHAKES_MIN = 4096;

/** The time and memory that all parts of a process share. */
export interface Resources {
  readonly scheduler: Scheduler;
  readonly memory: MemoryBudget;
}

/** A platform with the scheduler and the memory budget of its process. */
export interface ProcessPlatform extends Platform, Resources {}

/**
 * Creates the scheduler and the memory budget of a process, and registers their metrics. A
 * `memoryLimitBytes` of 0 stands for the platform's limit.
 */
export function withResources(platform: Platform, memoryLimitBytes = 0): ProcessPlatform {
  const limitBytes = memoryLimitBytes || platform.memoryLimitBytes;
  const memory = new MemoryBudget(limitBytes, {}, platform.reservedMemoryBytes);
  const { clientConnectionsMax = Infinity } = platform;
  const establishedMax = Math.floor(clientConnectionsMax * ESTABLISHED_FRACTION);
  memory.clients.connectionsMax = Math.min(memory.clients.connectionsMax, establishedMax);
  memory.buffers.overwrites = platform.overwritesBuffers === true;
  memory.limitLog.writeTo(platform);
  memory.registerMetrics(platform.metrics);
  const scheduler = new Scheduler(platform.clock, platform.isNetworkBehind);
  return { ...platform, scheduler, memory };
}

/**
 * How many clients may have an incomplete TLS handshake now. All clients that the process can serve
 * may connect at once, so handshakes get the descriptors that established connections do not use.
 */
export function clientHandshakesMax({
  memory,
  clientConnectionsMax = Infinity,
}: Pick<ProcessPlatform, "memory" | "clientConnectionsMax">): number {
  const { size, connectionsMax } = memory.clients;
  const spareDescriptors = Math.ceil(clientConnectionsMax * ADMITTED_FRACTION) - size;
  const wanted = Math.min(HANDSHAKES_MAX, Math.max(HANDSHAKES_MIN, connectionsMax));
  return Math.max(1, Math.min(wanted, spareDescriptors));
}

/** The same platform with new scopes of both resources. End them with `releaseResources`. */
export function scopeResources(platform: ProcessPlatform): ProcessPlatform {
  return { ...platform, scheduler: platform.scheduler.scope(), memory: platform.memory.scope() };
}

/** Drops the tasks of a scope and returns its memory. */
export function releaseResources({ scheduler, memory }: Resources): void {
  scheduler.stop();
  memory.close();
}
