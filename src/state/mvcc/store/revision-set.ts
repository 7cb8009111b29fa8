/** The main revisions that share one Set. A single Set would block the event loop when it grows. */
const GROUP_REVISIONS = 4096;

/** A set of revisions (main, sub). */
export class RevisionSet {
  readonly #groups = new Map<number, Set<number>>();

  add(main: number, sub: number): void {
    const group = Math.floor(main / GROUP_REVISIONS);
    const members = this.#groups.get(group) ?? new Set();
    this.#groups.set(group, members.add(memberOf(main, sub)));
  }

  has(main: number, sub: number): boolean {
    const members = this.#groups.get(Math.floor(main / GROUP_REVISIONS));
    return members !== undefined && members.has(memberOf(main, sub));
  }

  clear(): void {
    this.#groups.clear();
  }
}

function memberOf(main: number, sub: number): number {
  return sub * GROUP_REVISIONS + (main % GROUP_REVISIONS);
}
