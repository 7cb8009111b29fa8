// The rules for paths, from the ZooKeeper Programmer's Guide, "The ZooKeeper Data Model".

/** V8 hashes a longer string by its length alone, so a table of such paths would be a list. */
export const PATH_CHARACTERS_MAX = 16_383;
/** The nodes that every tree has, and that cannot be deleted. A parent precedes its children. */
export const BUILT_IN_PATHS = ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];

/** A forbidden character, or a name that is empty, "." or "..". */
const FORBIDDEN = /[^ -~\u00a0-\ud7ff\uf900-\uffef]|\/\.{0,2}(?:\/|$)/;

/** True if a node may have this path. */
export function isValidPath(path: string): boolean {
  if (path === "/") return true;
  return path.startsWith("/") && path.length <= PATH_CHARACTERS_MAX && !FORBIDDEN.test(path);
}

/** The part before the last slash, or "/" if that is empty. Null if the text cannot be split. */
export function parentPath(path: string): string | null {
  const slash = path.lastIndexOf("/");
  return slash < 0 || path.includes("\0") ? null : path.slice(0, slash) || "/";
}
