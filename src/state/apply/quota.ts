/**
 * Space is short when less than this part of the quota is left. Free pages are reused, so they do
 * no harm before that.
 */
const SHORT_PART = 1 / 50;
/** Even with `neededBytes`, the file may be only this many times the quota, to spare the disk. */
const FILE_FACTOR_MAX = 2;

/** A backend that knows its size. */
export interface SizedBackend {
  readonly sizeBytes: number;
  readonly sizeInUseBytes: number;
}

/** Free space on the data directory's disk. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly isShort: boolean;
}

/**
 * The backend quota (`--quota-backend-bytes`). As in etcd it limits the file size, including free
 * pages, so space is recovered only by compaction followed by defragmentation.
 */
export class Quota {
  readonly #backend: SizedBackend;
  readonly disk: DiskSpace;
  /** The quota in bytes, where 0 is replaced by the default; negative is no quota. */
  readonly configuredBytes: number;
  /** True on a standby, where only the primary's quota counts. */
  isSuspended = false;
  /**
   * A prefix quota sets this to the part of the file that no compaction or defragmentation can
   * give back soon. The quota then limits that part (docs/design/limits.md#prefix-quota).
   */
  neededBytes: (() => number) | null = null;
  /** True while a file above the quota is no reason to refuse writes. It is still defragmented. */
  isExcused = (): boolean => false;
  /** True if the other voters are a majority whose disks are not almost full. */
  hasQuorumWithSpace = (): boolean => false;

  constructor(backend: SizedBackend, configuredBytes: number, disk: DiskSpace) {
    this.#backend = backend;
    this.disk = disk;
    this.configuredBytes = configuredBytes;
  }

  /** True if the file has almost reached the quota, or the disk is almost full. */
  get isSpaceShort(): boolean {
    const shortBytes = this.configuredBytes * SHORT_PART;
    return this.disk.isShort || !this.#fits(this.#backend.sizeBytes + shortBytes);
  }

  /** True if the disk is almost full, and the quorum cannot do without this member. */
  get refusesForDisk(): boolean {
    return this.disk.isShort && !this.hasQuorumWithSpace();
  }

  /**
   * True if this member may propose a request of this estimated cost. Apply must not use this
   * check: a member's disk is no reason to raise an alarm for the whole cluster.
   */
  admits(costBytes: number): boolean {
    return costBytes === 0 || (!this.refusesForDisk && this.hasCapacity(costBytes));
  }

  /** True if a request of this estimated cost (see kv/gate.ts) fits within the quota. */
  hasCapacity(costBytes: number): boolean {
    const { sizeBytes } = this.#backend;
    if (costBytes === 0 || this.#fits(sizeBytes + costBytes) || this.isExcused()) return true;
    if (this.neededBytes === null || !this.#fits(sizeBytes / FILE_FACTOR_MAX)) return false;
    return this.#fits(this.neededBytes() + costBytes);
  }

  #fits(bytes: number): boolean {
    return this.isSuspended || this.configuredBytes < 0 || bytes < this.configuredBytes;
  }
}
