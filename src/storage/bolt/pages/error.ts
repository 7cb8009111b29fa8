import { DAMAGED_FILE_REMEDY } from "../../damage-remedy.ts";

/** What is wrong with a database file. */
export type BoltErrorCode =
  /** Not a database, or both of its meta pages are damaged. */
  | "invalid"
  /** Written in a version of the format that bbolt does not have yet. */
  | "version"
  /** A page is malformed, fails its checksum, or contradicts its parent. */
  | "damaged"
  /** The file is shorter than its meta page says. */
  | "truncated"
  /** Another process has it open. */
  | "locked";

/** A database file cannot be read. Says which file, which page, what is wrong and what to do. */
export class BoltError extends Error {
  override readonly name = "BoltError";
  readonly code: BoltErrorCode;
  readonly file: string;
  /** Number of the page; -1 when it is about the whole file. */
  readonly page: number;
  /** Byte offset in the file; -1 when it is about the whole file. */
  readonly offset: number;
  readonly remedy: string;

  constructor(about: {
    readonly code: BoltErrorCode;
    readonly message: string;
    readonly file: string;
    readonly page?: number;
    readonly pageBytes?: number;
    readonly remedy?: string;
  }) {
    const page = about.page ?? -1;
    const offset = page >= 0 && about.pageBytes !== undefined ? page * about.pageBytes : -1;
    const place = page >= 0 ? `, page ${page} at byte ${offset}` : "";
    const remedy = about.remedy ?? DAMAGED_FILE_REMEDY;
    super(`${about.message} (${about.file}${place}). ${remedy}`);
    this.code = about.code;
    this.file = about.file;
    this.page = page;
    this.offset = offset;
    this.remedy = remedy;
  }
}

/** True if `error` says that one page is damaged. The other pages of its file can still be read. */
export function isPageDamage(error: unknown): error is BoltError & { readonly code: "damaged" } {
  return error instanceof BoltError && error.code === "damaged";
}

/**
 * Returns the result of `read`, or "damaged" if it has met a damaged page. The file then reports
 * that page. `read` must change nothing that outlasts its failure.
 */
export function unlessDamaged<T>(read: () => T): T | "damaged" {
  try {
    return read();
  } catch (error) {
    if (!isPageDamage(error)) throw error;
    return "damaged";
  }
}

/** The error message for a checksum mismatch. */
export const WRONG_CHECKSUM = "page does not match its checksum";
