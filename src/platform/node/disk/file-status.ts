// Facts about a path that `Disk` does not give, because a simulated disk has no links and no users.

import { lstatSync, statSync } from "node:fs";
import { dirname } from "node:path";

/** True if the last name of `path` is a symbolic link. False if the path cannot be examined. */
export function isLink(path: string): boolean {
  try {
    return lstatSync(path).isSymbolicLink();
  } catch {
    // The caller's next use of the path reports the error.
    return false;
  }
}

/** The id of the user that owns what `path` leads to; null if the path cannot be examined. */
export function ownerOf(path: string): number | null {
  try {
    return statSync(path).uid;
  } catch {
    return null;
  }
}

/** True if `path` is a symbolic link, or is on another device than its parent. */
export function isLinkOrMount(path: string): boolean {
  try {
    return isLink(path) || statSync(path).dev !== statSync(dirname(path)).dev;
  } catch {
    return false;
  }
}
