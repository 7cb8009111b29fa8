// How many I/O threads a server starts. No other file of this folder loads without threads.

const MIB = 1024 * 1024;

/** The most threads. Each takes a few of the file descriptors that a member reserves for itself. */
export const IO_THREADS_MAX = 16;
/** What a busy thread takes beside its connections: its heap, rings and the input read ahead. */
export const IO_THREAD_BYTES = 48 * MIB;

/** Threads raise the total CPU time, so they need cores beside the main thread and the disk's. */
const CORES_MIN = 4;
const CORES_PER_THREAD = 2;
/** With more, the main thread is the limit for everything but handshakes. */
const FITTING_MAX = 4;
/** Keeps the threads below a tenth of the memory limit. */
const LIMIT_BYTES_PER_THREAD = 512 * MIB;

/** The number of threads that `--io-threads=auto` starts, and that a busy member advises. */
export function fittingIoThreads(usableCores: number, memoryLimitBytes: number): number {
  if (usableCores < CORES_MIN) return 0;
  const byMemory = memoryLimitBytes / LIMIT_BYTES_PER_THREAD;
  return Math.floor(Math.min(FITTING_MAX, usableCores / CORES_PER_THREAD, byMemory));
}
