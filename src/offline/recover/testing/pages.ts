// Damages chosen pages of a database.

import { KEY_BUCKET } from "../../../storage/bolt/pages/revision-key.ts";
import { type Commit, commitOf } from "../../../storage/salvage/commits.ts";
import { leavesIn, Stitcher } from "../../../storage/salvage/stitch.ts";
import { type KeyPage, Survey } from "../../../storage/salvage/survey.ts";
import { machineWith, PATH } from "../../testing/machine.ts";

export const PAGE_BYTES = 4096;

/** The pages of the last commit of an intact database. */
export class Layout {
  readonly bytes: Buffer;
  readonly commit: Commit;
  readonly leaves: KeyPage[];
  readonly survey: Survey;

  constructor(bytes: Buffer) {
    const { disk } = machineWith(bytes);
    const source = { disk, file: disk.openSync(PATH, {}), path: PATH };
    this.bytes = bytes;
    this.survey = new Survey(source, { onProgress: () => {} });
    this.commit = commitOf(this.survey, new Stitcher(this.survey), this.survey.pages.metas[0]!)!;
    this.leaves = leavesIn(this.commit.tree);
  }

  /** The root page of a bucket that is not inline. */
  rootOf(bucket = KEY_BUCKET): number {
    return this.commit.list.roots.get(bucket) as number;
  }

  /** The last leaf that begins at or before a revision. */
  leafAt(revision: number): number {
    return this.leaves.findLast(({ first }) => first.main <= revision)!.id;
  }

  /** A copy of a page, numbered as if it had been written at `place`. */
  page(id: number, place = id): Buffer {
    const page = Buffer.from(this.survey.pages.read(id)!);
    page.writeUInt32LE(place);
    return page;
  }

  /** A copy of the file in which page `id` has what page `from` has in `other`. */
  replaced(id: number, other: Layout, from: number): Buffer {
    const bytes = Buffer.from(this.bytes);
    bytes.set(other.page(from, id), id * PAGE_BYTES);
    return bytes;
  }

  /** A copy of the file without any leaf that has a change of this revision. */
  without(revision: number): Buffer {
    const lost = this.survey.leaves.filter(
      ({ first, last }) => first.main <= revision && revision <= last.main,
    );
    return zeroed(this.bytes, ...lost.map(({ id }) => id));
  }
}

/** A copy of a file with zeros in some of its pages. */
export function zeroed(file: Buffer, ...ids: number[]): Buffer {
  const bytes = Buffer.from(file);
  for (const id of ids) bytes.fill(0, id * PAGE_BYTES, (id + 1) * PAGE_BYTES);
  return bytes;
}
