import { assert } from "../../base/assert.ts";
import type { Backend, BackendRoot } from "../backend/backend.ts";
import { BucketTrees, readBuckets } from "../bolt/tree/bucket-trees.ts";
import type { PageFile } from "../bolt/pages/page-file.ts";

/**
 * A database file as a Backend that can only be read, so that a key space can be opened on it. Any
 * write is a bug (asserted). etcdutl opens the file for writing; here it stays as it is.
 */
export class ReadOnlyBackend extends BucketTrees implements Backend, BackendRoot {
  readonly durableBatch = 0;
  readonly pendingOps = 0;
  readonly pendingBytes = 0;
  readonly sizeBytes: number;
  readonly sizeInUseBytes: number;

  /** @throws BoltError when the bucket of buckets is damaged. */
  constructor(pages: PageFile) {
    super(pages, readBuckets(pages, pages.meta.rootPage));
    this.sizeBytes = pages.meta.endPage * pages.pageBytes;
    this.sizeInUseBytes = this.sizeBytes;
  }

  openRoot(): BackendRoot {
    return this;
  }

  /** Asked for by `BackendRoot`; there is nothing to release. */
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
