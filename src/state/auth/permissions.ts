import { compareBytes } from "../../base/text.ts";
import type { Permission } from "../../proto/gen/authpb.ts";

/**
 * The keys of a permission: `key` alone when `rangeEnd` is empty, all from `key` on when it is one
 * zero byte, else those up to `rangeEnd` (exclusive).
 */
export type KeyRange = Pick<Permission, "key" | "rangeEnd">;

/** False when the range starts with the empty key, or holds no key. */
export function isValidRange({ key, rangeEnd }: KeyRange): boolean {
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return key.length > 0 && (rangeEnd.length === 0 || isOpen || compareBytes(key, rangeEnd) < 0);
}

/**
 * Adds `granted` to a list that is sorted by key. As in etcd, it can replace only the first
 * permission with its key, so a range may come to be listed twice.
 *
 * Permissions with the same key stay in the order of their grants. That is etcd's order in lists of
 * up to twelve; in longer ones etcd leaves it to Go's unstable sort.
 */
export function withPermission(list: readonly Permission[], granted: Permission): Permission[] {
  const first = list.findIndex(({ key }) => compareBytes(key, granted.key) === 0);
  if (first >= 0 && isSameRange(list[first]!, granted)) return list.with(first, granted);
  return [...list, granted].toSorted((a, b) => compareBytes(a.key, b.key));
}

/** Leaves out all permissions for exactly this range; wider and narrower ones stay. */
export function withoutRange(list: readonly Permission[], range: KeyRange): Permission[] {
  return list.filter((each) => !isSameRange(each, range));
}

function isSameRange(a: KeyRange, b: KeyRange): boolean {
  return compareBytes(a.key, b.key) === 0 && compareBytes(a.rangeEnd, b.rangeEnd) === 0;
}
