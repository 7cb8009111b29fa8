import { compareBytes } from "../../base/text.ts";
import type { Permission } from "../../proto/gen/authpb.ts";

/**
 * The key range of a permission. An empty `rangeEnd` means only `key`, a single zero byte means all
 * keys >= `key`, and anything else means [key, rangeEnd).
 */
export type KeyRange = Pick<Permission, "key" | "rangeEnd">;

/** True for the `rangeEnd` that means no upper bound. */
export function isOpenEnded(rangeEnd: Uint8Array): boolean {
  return rangeEnd.length === 1 && rangeEnd[0] === 0;
}

/** False when the range starts with the empty key, or holds no key. */
export function isValidRange({ key, rangeEnd }: KeyRange): boolean {
  const isOpen = isOpenEnded(rangeEnd);
  return key.length > 0 && (rangeEnd.length === 0 || isOpen || compareBytes(key, rangeEnd) < 0);
}

/**
 * Adds `granted` to a list sorted by key. As in etcd, only the first permission with the same key
 * can be replaced, so a range may end up listed twice.
 *
 * Permissions with equal keys stay in grant order. This matches etcd for up to twelve permissions;
 * beyond that etcd's order depends on Go's unstable sort.
 */
export function withPermission(list: readonly Permission[], granted: Permission): Permission[] {
  const first = list.findIndex(({ key }) => compareBytes(key, granted.key) === 0);
  if (first >= 0 && isSameRange(list[first]!, granted)) return list.with(first, granted);
  return [...list, granted].toSorted((a, b) => compareBytes(a.key, b.key));
}

/** Removes all permissions for exactly this range. Overlapping ranges are kept. */
export function withoutRange(list: readonly Permission[], range: KeyRange): Permission[] {
  return list.filter((each) => !isSameRange(each, range));
}

/** True if both bounds are equal. */
export function isSameRange(a: KeyRange, b: KeyRange): boolean {
  return compareBytes(a.key, b.key) === 0 && compareBytes(a.rangeEnd, b.rangeEnd) === 0;
}
