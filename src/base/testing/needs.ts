/**
 * The one way to say that a test needs a facility which some systems lack:
 *
 *   test("a full disk fails the write", needs("/dev/full"), () => {});
 *
 * Linux has all of them, so none of these tests is skipped there.
 */

const EVERYWHERE_BUT_WINDOWS = ["linux", "darwin"] as const;

/** For each facility, the systems that have it. */
const FACILITIES = {
  "/proc": ["linux"],
  "/dev/full": ["linux"],
  "Linux's system calls": ["linux"],
  "Linux's tools": ["linux"],
  "loopback addresses besides 127.0.0.1": ["linux", "win32"],
  "record locks": ["linux", "win32"],
  "a POSIX shell": EVERYWHERE_BUT_WINDOWS,
  exec: EVERYWHERE_BUT_WINDOWS,
  "POSIX signals": EVERYWHERE_BUT_WINDOWS,
  "POSIX file modes": EVERYWHERE_BUT_WINDOWS,
  "POSIX error numbers": EVERYWHERE_BUT_WINDOWS,
  "POSIX paths": EVERYWHERE_BUT_WINDOWS,
  "POSIX special files": EVERYWHERE_BUT_WINDOWS,
  "syncs of directories": EVERYWHERE_BUT_WINDOWS,
  "symbolic links": EVERYWHERE_BUT_WINDOWS,
  "unix sockets": EVERYWHERE_BUT_WINDOWS,
  "partial writes to sockets": EVERYWHERE_BUT_WINDOWS,
  "pipes that do not block": EVERYWHERE_BUT_WINDOWS,
  "sockets that keep their input after a reset": EVERYWHERE_BUT_WINDOWS,
  "descriptors for sockets": EVERYWHERE_BUT_WINDOWS,
} as const satisfies Record<string, readonly NodeJS.Platform[]>;

export type Facility = keyof typeof FACILITIES;

/** Whether this system has `facility`. Use it to leave out one assertion of a test. */
export function has(facility: Facility): boolean {
  return (FACILITIES[facility] as readonly string[]).includes(process.platform);
}

/** Options for a test that is skipped, with that reason, on a system without all `facilities`. */
export function needs(...facilities: readonly Facility[]): { readonly skip: string | false } {
  const missing = facilities.find((each) => !has(each));
  return { skip: missing !== undefined && `needs ${missing}` };
}
