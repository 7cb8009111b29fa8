/**
 * The pages of a file that may still hold deleted data, and that no commit has overwritten since
 * they were marked. It takes a byte for each page: 2 MiB for a file of 8 GiB.
 */
export class StalePages {
  #marks: Uint8Array;

  /** Marks all `filePages` pages, except those whose content on the disk `isLive`. */
  constructor(filePages: number, isLive: (id: number) => boolean) {
    this.#marks = new Uint8Array(filePages);
    for (let id = 0; id < filePages; id++) if (!isLive(id)) this.#marks[id] = 1;
  }

  get isEmpty(): boolean {
    return !this.#marks.includes(1);
  }

  /** Call for the pages that a commit writes. */
  overwritten(id: number, count: number): void {
    this.#marks.fill(0, id, id + count);
  }

  /** Call with the file's length, which may have shrunk. */
  truncated(filePages: number): void {
    this.#marks = this.#marks.subarray(0, filePages);
  }

  /** Unmarks and returns up to `countMax` pages for which `isUsed` is false. */
  take(countMax: number, isUsed: (id: number) => boolean): number[] {
    const marks = this.#marks;
    const ids: number[] = [];
    for (
      let id = marks.indexOf(1);
      id >= 0 && ids.length < countMax;
      id = marks.indexOf(1, id + 1)
    ) {
      if (isUsed(id)) continue;
      marks[id] = 0;
      ids.push(id);
    }
    return ids;
  }
}
