/** An etcd version without the patch level, which never affects formats. */
export interface Version {
  readonly major: number;
  readonly minor: number;
}

/** The version of etcd that Skein implements. */
export const OWN_VERSION: Version = { major: 3, minor: 7 };

/** The cluster version until all members have reported their versions. */
export const OLDEST_VERSION: Version = { major: 3, minor: 0 };

/**
 * Three numbers, then perhaps a pre-release and build data. Nine digits are more than any release
 * will have, and stay exact.
 */
const SEMVER =
  /^(\d{1,9})\.(\d{1,9})\.\d{1,9}(?:-[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*)?(?:\+[0-9A-Za-z.-]+)?$/u;

/** Parses a semantic version such as `3.7.0`; null if malformed. */
export function parseVersion(text: string): Version | null {
  const match = SEMVER.exec(text);
  return match === null ? null : { major: Number(match[1]), minor: Number(match[2]) };
}

/** Formats a version as etcd stores it, with patch level 0. */
export function versionText({ major, minor }: Version): string {
  return `${major}.${minor}.0`;
}

/** Negative, 0 or positive as `a` is before, equal to or after `b`. */
export function compareVersions(a: Version, b: Version): number {
  return a.major === b.major ? a.minor - b.minor : a.major - b.major;
}

/** True if both texts are versions, and `a` is the lower one. */
export function isLowerVersion(a: string | null, b: string | null): boolean {
  const first = parseVersion(a ?? "");
  const second = parseVersion(b ?? "");
  return first !== null && second !== null && compareVersions(first, second) < 0;
}

/** True if `target` is exactly one minor version below `from`: the only valid downgrade. */
export function isPreviousMinor(target: Version, from: Version): boolean {
  return target.major === from.major && target.minor === from.minor - 1;
}
