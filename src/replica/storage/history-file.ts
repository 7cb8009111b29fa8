// The file `member/history`: the text of a `TermHistory`, and its checksum. A lost or old file only
// leaves a gap in the history, so nothing waits for it, and its errors stop nothing.

import { crc32c } from "../../base/crc32c.ts";
import { BOOTSTRAP_TERM, TermHistory } from "../../consensus/group/term-history.ts";
import { type Disk, DiskError, type DiskOp } from "../../platform/disk.ts";
import { Marks } from "../../storage/marks.ts";
import type { StartState } from "./open-log.ts";
import type { ReplicaStorage } from "./replica-storage.ts";

const EMPTY_REVISION = 1;

/**
 * The history of a replica that was just opened. Its initial revision tells a restored cluster from
 * the one that it replaces. @throws DiskError.
 */
export function openHistory(
  disk: Disk,
  dataDir: string,
  { start, storage }: { readonly start: StartState; readonly storage: ReplicaStorage },
): TermHistory {
  const log = storage.logStart();
  // A log without a snapshot is complete, so it needs no file. A restore always writes a snapshot.
  if (start.snapshotIndex === 0 && (log.entries[0]?.index ?? 1) === 1) {
    return TermHistory.resume("", log, EMPTY_REVISION);
  }
  if (log.applied.term !== BOOTSTRAP_TERM)
    return TermHistory.resume(readHistory(disk, dataDir), log);
  return TermHistory.resume("", log, storage.store.currentRevision);
}

/** The stored text; empty if the file is missing or damaged. @throws DiskError. */
export function readHistory(disk: Disk, dataDir: string): string {
  const marks = new Marks(disk, dataDir);
  const content = marks.has("history") ? marks.read("history") : "";
  const [text = ""] = content.split("\n");
  return content === contentOf(text) ? text : "";
}

/**
 * Replaces the file on the disk thread, before any operation that is submitted later. Only one call
 * with each `source` may be in flight. An empty `text`, as from etcd, leaves the file as it is.
 */
export function saveHistory(
  { disk, dataDir }: { readonly disk: Disk; readonly dataDir: string },
  text: string,
  source: "own" | "received",
  done: (isSaved: boolean) => void = () => {},
): void {
  if (text === "") return done(true);
  const path = new Marks(disk, dataDir).pathOf("history");
  const temporary = `${path}.${source}.tmp`;
  const content = new TextEncoder().encode(contentOf(text));
  const bytes = disk.sharedBuffer(content.length);
  bytes.set(content);
  try {
    if (disk.existsSync(temporary)) disk.unlinkSync(temporary);
    const file = disk.openSync(temporary, { write: true, create: true });
    const steps: DiskOp[] = [
      { op: "write", file, bytes, start: 0, end: content.length, offset: 0 },
      { op: "sync", file },
      { op: "rename", from: temporary, to: path },
      { op: "syncDir", path: `${dataDir}/member` },
    ];
    disk.submit(steps, (error) => done(error === null));
    disk.submit([{ op: "close", file }], () => {});
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    done(false);
  }
}

function contentOf(text: string): string {
  return `${text}\n${crc32c(new TextEncoder().encode(text))}\n`;
}
