// `skeinctl doctor --snapshot FILE`. A file is read completely, so nothing is estimated.

import { diagnoseFile } from "../../../programs/doctor/diagnosis.ts";
import { changeOf } from "../../../programs/doctor/node/client-source.ts";
import { SpaceTally } from "../../../programs/doctor/space/tally.ts";
import { Writers, WRITERS_REVISIONS } from "../../../programs/doctor/space/writers.ts";
import { ProgressBar } from "../../common/progress.ts";
import type { Invocation } from "../io.ts";
import { ALARM_NAMES } from "../print/simple.ts";
import { openSnapshotFile } from "../snapshot/open.ts";
import type { Examination } from "./report.ts";

/** @throws ToolError if the file is damaged. */
export async function examineFile(invocation: Invocation): Promise<Examination> {
  using file = await openSnapshotFile(invocation, invocation.flags.text("snapshot"));
  const { revision, sizeBytes: fileBytes, sizeInUseBytes: inUseBytes } = file;
  const oldestRevision = Math.max(1, file.compactRevision);
  const [tally, writers] = [new SpaceTally(), new Writers()];
  const progress = new ProgressBar(invocation.io);
  let [readBytes, readHistoryBytes] = [0, 0];
  // Building the index moves through the file too, so it must not happen during the loop.
  file.store();
  for (const { kv, isDeletion } of file.changes()) {
    const change = changeOf(kv);
    const { key, bytes } = change;
    if (kv.modRevision > Math.max(oldestRevision, revision - WRITERS_REVISIONS))
      writers.add(change);
    const keys = Number(!isDeletion && file.isLive(kv));
    const historyBytes = (1 - keys) * bytes;
    tally.add(key, { keys, liveBytes: keys * bytes, oldVersions: 1 - keys, historyBytes });
    readHistoryBytes += historyBytes;
    progress.show("measuring", (readBytes += bytes), inUseBytes);
  }
  progress.end();
  const readRevisions = revision - oldestRevision;
  const space = tally.report(
    { revision, oldestRevision, readRevisions, readHistoryBytes, isExact: true, hasAllKeys: true },
    writers,
  );
  const database = { name: file.path, fileBytes, inUseBytes, quotaBytes: 0 };
  const alarms = file.schema.alarms.map(({ type }) => ALARM_NAMES[type] ?? "");
  return { diagnosis: diagnoseFile(database, alarms, space), facts: null, database, space };
}
