// `skeinctl doctor --snapshot FILE`. A file is read completely, so nothing is estimated.

import { byteText } from "../../../base/text.ts";
import { diagnoseFile, type Diagnosis, type ExaminedFile } from "../../../doctor/diagnosis.ts";
import { changeOf } from "../../../doctor/node/client-source.ts";
import { KeySums } from "../../../doctor/space/key-sums.ts";
import { SpaceTally } from "../../../doctor/space/tally.ts";
import { Writers, WRITERS_REVISIONS } from "../../../doctor/space/writers.ts";
import { critical } from "../../../doctor/texts.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import type { SnapshotFile } from "../../../offline/snapshot-reader.ts";
import type { Io } from "../io.ts";
import { ALARM_NAMES } from "../print/simple.ts";

/** Warnings about space are left out for a damaged file, because they would judge only a part. */
function withDamage(diagnosis: Diagnosis, { damage }: SnapshotFile): Diagnosis {
  if (damage === null) return diagnosis;
  const others = diagnosis.findings.filter(({ severity }) => severity === "critical");
  return { ...diagnosis, findings: [critical("file-damaged", { error: damage }), ...others] };
}

/** Reads the file twice, with a progress bar. */
export function examineFile(file: SnapshotFile, io: Io): ExaminedFile {
  const { revision, sizeBytes: fileBytes, sizeInUseBytes: inUseBytes, changeCount } = file;
  const oldestRevision = Math.max(1, file.compactRevision);
  const sums = new KeySums(changeCount);
  const tally = new SpaceTally();
  const writers = new Writers();
  const progress = new ProgressBar(io);
  let done = 0;
  let readHistoryBytes = 0;
  for (const { kv } of file.changes()) {
    progress.show("measuring", ++done, 2 * changeCount);
    sums.add(kv.key, kv.key.length + kv.value.length);
    if (kv.modRevision > Math.max(oldestRevision, revision - WRITERS_REVISIONS))
      writers.add(changeOf(kv));
  }
  for (const { kv, isDeletion } of file.changes()) {
    progress.show("measuring", ++done, 2 * changeCount);
    const usage = sums.take(kv.key, kv.key.length + kv.value.length, isDeletion);
    if (usage === null) continue;
    tally.add(byteText(kv.key), usage);
    readHistoryBytes += usage.historyBytes;
  }
  progress.end();
  const readRevisions = revision - oldestRevision;
  const space = tally.report(
    { revision, oldestRevision, readRevisions, readHistoryBytes, isExact: true, hasAllKeys: true },
    writers,
  );
  const database = { name: file.path, fileBytes, inUseBytes, quotaBytes: 0 };
  const alarms = file.schema.alarms.map(({ type }) => ALARM_NAMES[type] ?? "");
  const diagnosis = withDamage(diagnoseFile(database, alarms, space), file);
  return { diagnosis, facts: null, database, space };
}
