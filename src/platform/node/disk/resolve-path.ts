import { existsSync, realpathSync } from "node:fs";
import { parse } from "node:path";
import { absolutePath, IS_WINDOWS, withSlashes } from "../system.ts";

/**
 * The place that `path` will name once its missing directories exist, without links and `..`. As in
 * the kernel, `link/..` is the parent of the link's target. `missing/../live` is `live`, although a
 * check of that spelling finds nothing. A link to nothing is not followed: its volume may be gone.
 */
export function resolvePath(path: string): string {
  // Windows removes `..` before it follows links.
  const whole = IS_WINDOWS ? absolutePath(path) : path;
  const { root } = parse(whole);
  let existing = root || "./";
  const missing: string[] = [];
  for (const name of whole.slice(root.length).split("/")) {
    if (name === "" || name === ".") continue;
    if (missing.length === 0 && existsSync(existing + name)) existing += `${name}/`;
    else if (name === ".." && (missing.at(-1) ?? "..") !== "..") missing.pop();
    else missing.push(name);
  }
  if (existing.length > root.length) existing = existing.slice(0, -1);
  try {
    const real = realpathSync.native(existing);
    // Node replaces bytes that are not UTF-8, and the result would name another directory.
    if (!real.includes("\ufffd")) existing = withSlashes(real);
  } catch {
    // A user can work in a directory without the permission to search its parents.
  }
  return missing.length === 0 ? existing : [existing.replace(/\/$/u, ""), ...missing].join("/");
}

/** An absolute path of the file that the kernel opens for `path`. It keeps links where it can. */
export function openedPath(path: string): string {
  return absolutePath(path.split("/").includes("..") ? resolvePath(path) : path);
}
