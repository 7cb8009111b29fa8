import type { TreePages } from "../pages/page-builder.ts";

/**
 * Runs `write`, which makes a new version of a tree. If it throws, as when a read gives up, the old
 * version keeps all its pages, and the new pages are freed.
 */
export function allOrNothing<T>(pages: TreePages, write: (pages: TreePages) => T): T {
  const { pageBytes, longLeaves } = pages;
  // Both lists hold the id and the length of each page.
  const made: number[] = [];
  const replaced: number[] = [];
  let unused = made;
  try {
    const result = write({
      pageBytes,
      longLeaves,
      page: (id) => longLeaves?.lend(id) ?? pages.page(id),
      newPage: (bytes) => {
        const created = pages.newPage(bytes);
        made.push(created.id, created.page.length / pageBytes);
        return created;
      },
      free: (id, count) => void replaced.push(id, count),
    });
    unused = replaced;
    return result;
  } finally {
    longLeaves?.takeBack();
    for (let at = 0; at < unused.length; at += 2) pages.free(unused[at]!, unused[at + 1]!);
  }
}
