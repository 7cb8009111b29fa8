import type { Platform } from "../platform.ts";
import { MemoryBudget } from "./memory-budget.ts";
import { Scheduler } from "./scheduler.ts";

/** Of the clients' file descriptors. TLS handshakes and new connections need the rest. */
const ESTABLISHED_FRACTION = 3 / 4;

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

/** The same platform with new scopes of both resources. End them with `releaseResources`. */
export function scopeResources(platform: ProcessPlatform): ProcessPlatform {
  return { ...platform, scheduler: platform.scheduler.scope(), memory: platform.memory.scope() };
}

/** Drops the tasks of a scope and returns its memory. */
export function releaseResources({ scheduler, memory }: Resources): void {
  scheduler.stop();
  memory.close();
}
