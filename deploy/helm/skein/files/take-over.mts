/** Makes a snapshot from a data directory that no member uses, such as one of another chart. */
import { createHash } from "node:crypto";
import { appendFileSync, cpSync, createReadStream, mkdtempSync } from "node:fs";
import { renameSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { commandIn, kubectl, log, POD, pods } from "./pod.mts";
import { withPrivateMember } from "./private-member.mts";
import { DATA_DIR, isDataDir, whyUnreadable } from "./volume.mts";

const SNAPSHOT_FILE = "tmp/snapshot.db";

/**
 * Applies the whole log of `dir` to its database, which may lack acknowledged writes.
 * Returns the end of the log, as the server has reported it.
 */
async function applyLog(dir: string): Promise<string> {
  // The pod's variables configure the chart's member, for example its encryption.
  const variables = Object.entries(process.env).filter(([name]) => !name.startsWith("ETCD_"));
  // The restore of the snapshot bumps the revision.
  const flags = [`--data-dir=${dir}`, "--force-new-cluster", "--force-new-cluster-no-bump"];
  const output = await withPrivateMember({ flags, env: Object.fromEntries(variables) });
  const [, term, index] = /"last-term":(\d+),"last-index":(\d+)/.exec(output) ?? [];
  if (index === undefined) throw new Error(`the directory has no log:\n${output}`);
  return `last-term ${term}, last-index ${index}`;
}

function nextSteps(): string {
  const first = pods()[0]!;
  // In a pipe to a slow second kubectl, the first one loses its connection before the file's end.
  // The snapshot has secrets, so the file in between is private, and is deleted in any case.
  const copy =
    `(file=$(mktemp) && trap 'rm "$file"' EXIT &&\n    ` +
    `${kubectl()} exec ${POD} -- cat ${SNAPSHOT_FILE} > "$file" &&\n    ` +
    `${kubectl()} exec -i ${first} -- sh -c 'cat > ${SNAPSHOT_FILE}' < "$file") &&\n  `;
  return (
    "Of all volumes, the one with the highest last-term, and then the highest last-index, has " +
    "every acknowledged write. If that is this one, run:\n  " +
    `${POD === first ? "" : copy}${commandIn(first, `restore ${SNAPSHOT_FILE}`)}`
  );
}

/** The command `snapshot`. It works on a copy, so `dir` stays as it is. @throws Error */
export async function snapshotOf([dir = ""]: readonly string[]): Promise<void> {
  const unreadable = whyUnreadable(dir);
  if (unreadable !== null) throw new Error(unreadable);
  if (!isDataDir(dir)) throw new Error(`name a data directory; "${dir}" has no member/`);
  if (resolve(dir) === resolve(DATA_DIR)) {
    throw new Error(
      "use `skeinctl snapshot save` instead. If this pod runs no server, make a snapshot with " +
        `\`skeinutl recover --data-dir ${DATA_DIR}\`, and restore it in ${pods()[0]}`,
    );
  }
  const copy = mkdtempSync("tmp/copy-");
  try {
    cpSync(`${dir}/member`, `${copy}/member`, { recursive: true, dereference: true });
    // These files keep a member from serving, and the copy serves nobody.
    for (const mark of ["removed", "rival", "forced", "force-refused"]) {
      rmSync(`${copy}/member/${mark}`, { force: true });
    }
    const end = await applyLog(copy);
    // A snapshot is the database, followed by its SHA-256.
    const database = `${copy}/member/snap/db`;
    const hash = createHash("sha256");
    await pipeline(createReadStream(database), hash);
    appendFileSync(database, hash.read() as Buffer);
    renameSync(database, SNAPSHOT_FILE);
    log(`saved ${SNAPSHOT_FILE} in ${POD}: ${end}.\n${nextSteps()}`);
  } finally {
    rmSync(copy, { recursive: true });
  }
}
