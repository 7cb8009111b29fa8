import { DiskReads } from "../../platform/disk-reads.ts";
import { assert } from "../../base/assert.ts";
import type { Backend, BackendRoot } from "../backend/backend.ts";
import { BucketTrees, readBuckets } from "../bolt/tree/bucket-trees.ts";
import type { PageFile } from "../bolt/pages/page-file.ts";

/**
 * A read-only Backend over a database file, so that tools can open an MVCC store on it. Writes fail
 * an assertion. Unlike etcdutl, this never modifies the file.
 */
export class ReadOnlyBackend extends BucketTrees implements Backend, BackendRoot {
  readonly reads = new DiskReads();
  readonly durableBatch = 0;
  readonly pendingOps = 0;
  readonly pendingBytes = 0;
  readonly sizeBytes: number;
  readonly sizeInUseBytes: number;

  /** @throws BoltError if the root bucket is corrupt. */
  constructor(pages: PageFile) {
    super(pages, readBuckets(pages, pages.meta.rootPage));
    this.sizeBytes = pages.meta.endPage * pages.pageBytes;
    this.sizeInUseBytes = this.sizeBytes;
  }

  openRoot(): BackendRoot {
    return this;
  }

  /** Required by `BackendRoot`; there is nothing to release. */
  close(): void {}

  maintain(): boolean {
    return false;
  }

  put(): never {
    return refuse();
  }

  delete(): never {
    return refuse();
  }

  appendChange(): never {
    return refuse();
  }

  deleteChange(): never {
    return refuse();
  }

  commit(): never {
    return refuse();
  }
}

function refuse(): never {
  assert(false, "a file that is only read is written to");
  throw new Error("unreachable");
}
