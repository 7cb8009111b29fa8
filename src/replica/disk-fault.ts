import { DiskError } from "../platform/disk.ts";
import { BoltError } from "../storage/bolt/pages/error.ts";

/** Faults of a disk that an operator handles in different ways. */
export type DiskFaultKind = "no space" | "read-only" | "I/O error" | "no access" | "other";

/** A disk fault as it is explained to the operator. */
export interface DiskFault {
  readonly kind: DiskFaultKind;
  /** What the operator can do; empty when the message says it. */
  readonly remedy: string;
}

const OTHER: DiskFault = { kind: "other", remedy: "" };
const NO_SPACE: DiskFault = {
  kind: "no space",
  remedy: "Free some space on that disk and start again: everything acknowledged is there.",
};
const NO_ACCESS: DiskFault = {
  kind: "no access",
  remedy: "Give this user the right to read and write there, or choose another with --data-dir.",
};

const BROKEN_FILE_SYSTEM: DiskFault = {
  kind: "I/O error",
  remedy: "The file system is damaged. Unmount it, repair it with fsck, and start again.",
};

const FAULTS: Readonly<Record<string, DiskFault>> = {
  ENOSPC: NO_SPACE,
  EDQUOT: NO_SPACE,
  EROFS: {
    kind: "read-only",
    remedy:
      "The file system is read-only, by its mount or after a fault that the kernel logged: " +
      "repair and remount it, or choose another place with --data-dir. Under systemd, allow the " +
      "directory with ReadWritePaths.",
  },
  EIO: {
    kind: "I/O error",
    remedy:
      "The device failed; the kernel's log says how. Start again when it works: what was " +
      "acknowledged before is checked then. Else replace it and restore the member.",
  },
  EACCES: NO_ACCESS,
  EPERM: NO_ACCESS,
  ENOTDIR: {
    kind: "other",
    remedy: "Something on that path is a file; choose another with --data-dir.",
  },
  ENOKEY: {
    kind: "other",
    remedy: "The file is not encrypted with a given key. Add its key, or run skeinutl encrypt.",
  },
  ENOLCK: {
    kind: "other",
    remedy:
      "The file cannot be locked against a second server. Choose a local file system with " +
      "--data-dir, or start the lock service of NFS. On a local one, use a Node that has " +
      "node:ffi, or on macOS and Windows install the npm package fs-native-extensions.",
  },
  ENOTSUP: {
    kind: "other",
    remedy: "The file system does not support that. Choose a local one with --data-dir.",
  },
  ESTALE: {
    kind: "I/O error",
    remedy: "The network file system has lost the open file. Mount it again, and start again.",
  },
  EUCLEAN: BROKEN_FILE_SYSTEM,
  EBADMSG: BROKEN_FILE_SYSTEM,
  EMFILE: { kind: "other", remedy: "Raise the limit of open files (ulimit -n)." },
};

/** Says what kind of fault an error of the disk is, and what the operator can do. */
export function diskFault(error: DiskError): DiskFault {
  return FAULTS[error.code] ?? OTHER;
}

/** Log fields for a fatal error: the kind of fault and the remedy. */
export function faultFields(error: Error): Readonly<Record<string, string>> {
  if (error instanceof BoltError) return { fault: error.code, remedy: error.remedy };
  if (!(error instanceof DiskError)) return {};
  const { kind, remedy } = diskFault(error);
  return { fault: kind, remedy };
}
