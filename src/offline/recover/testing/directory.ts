import assert from "node:assert/strict";
import { OfflineState } from "../../../state/apply/offline-state.ts";
import { BlockingDisk } from "../../../storage/restore/blocking-disk.ts";
import * as rig from "../../../storage/restore/testing/rig.ts";
import { segmentName } from "../../../storage/wal/format.ts";
import { machineWith } from "../../testing/machine.ts";
import type { World } from "../../world.ts";
import { recover, type Recovery } from "../recover.ts";
import type { RecoveryReport } from "../report.ts";
import { type Recording, stateText } from "./recording.ts";

/** The files that a test can give. */
export const PATHS = {
  db: "/data/member/snap/db",
  wal: `/data/member/wal/${segmentName(0, 0)}`,
  sums: "/data/member/db.sums",
  received: "/data/member/snap/0000000000000001.snap.db",
  base: "/base.db",
} as const;

export type Files = { readonly [name in keyof typeof PATHS]?: Uint8Array | undefined };

/** A machine whose directory `/data` has these files. */
export function worldWith(files: Files, world = machineWith(new Uint8Array(1)).world): World {
  for (const dir of ["snap", "wal"]) world.disk.mkdirSync(`/data/member/${dir}`);
  for (const [name, bytes] of Object.entries(files)) {
    if (bytes !== undefined) rig.writeFile(world.disk, PATHS[name as keyof Files], bytes);
  }
  return world;
}

/** The keys that the report names, apart from long values that are merely unchecked. */
export function namedKeys({ affected }: RecoveryReport): string[] {
  return affected.filter(({ effect }) => effect !== "unchecked").map(({ key }) => key);
}

/** Recovers the files. Asserts that a consistent result is the true state of `recording`. */
export async function recovered(
  recording: Pick<Recording, "stateAt">,
  files: Files,
  options: Partial<Recovery> = {},
): Promise<RecoveryReport & { readonly state: string; readonly world: World }> {
  const world = worldWith(files);
  const base = files.base === undefined ? "" : PATHS.base;
  // The logs of most tests have only a few KiB, although they begin before the lost writes.
  const usual = { dataDir: "/data", output: "/out", base, settledBytes: 0 };
  const report = await recover(world, { ...usual, ...options });
  assert.equal(world.disk.existsSync("/out"), report.output !== null);
  if (report.output === null) return { ...report, state: "", world };
  const state = stateText(
    new OfflineState({ disk: new BlockingDisk(world.disk), path: "/out" }, 1),
  );
  if (report.verdict === "consistent")
    assert.deepEqual(state.split("\n"), recording.stateAt(report.index).split("\n"));
  return { ...report, state, world };
}
