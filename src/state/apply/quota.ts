/** A backend that knows its size. */
export interface SizedBackend {
  readonly sizeBytes: number;
  readonly sizeInUseBytes: number;
}

/** How much room is left on the disk. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly isShort: boolean;
}

/**
 * The quota of a member's backend (etcd: --quota-backend-bytes). As in etcd it counts the size of
 * the file, free pages included, so a compaction alone makes no room: defragmentation has to
 * follow. Beyond etcd, there is no room either when the disk is nearly full, whatever the quota: a
 * full disk would end the member.
 */
export class Quota {
  readonly #backend: SizedBackend;
  readonly disk: DiskSpace;
  /** The quota in bytes, where 0 is replaced by the default; negative is no quota. */
  readonly configuredBytes: number;

  constructor(backend: SizedBackend, configuredBytes: number, disk: DiskSpace) {
    this.#backend = backend;
    this.disk = disk;
    this.configuredBytes = configuredBytes;
  }

  /** True when this member has room for a request of this estimated cost (see gate.ts). */
  hasCapacity(costBytes: number): boolean {
    if (costBytes === 0) return true;
    if (this.disk.isShort) return false;
    const quotaBytes = this.configuredBytes;
    return quotaBytes < 0 || this.#backend.sizeBytes + costBytes < quotaBytes;
  }
}
