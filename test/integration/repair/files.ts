// Damages the files of a member on a real disk.

import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, rmSync, writeSync } from "node:fs";

export function databaseOf(dataDir: string): string {
  return `${dataDir}/member/snap/db`;
}

export function hasText(dataDir: string, text: string): boolean {
  return readFileSync(databaseOf(dataDir)).includes(text);
}

/** Flips one bit wherever the database contains `text`. The member may be running. */
export function flipText(dataDir: string, text: string): void {
  const bytes = readFileSync(databaseOf(dataDir));
  assert.ok(bytes.includes(text), `the database has no ${text}`);
  const file = openSync(databaseOf(dataDir), "r+");
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1)) {
    writeSync(file, Uint8Array.of(bytes[at]! ^ 1), 0, 1, at);
  }
  closeSync(file);
}

/** Changes a value of a stopped member, as a bug or a tool would: no checksum shows it. */
export function diverge(dataDir: string, text: string): void {
  flipText(dataDir, text);
  rmSync(`${dataDir}/member/db.sums`);
}
