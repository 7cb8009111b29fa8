import { createHash } from "node:crypto";
import { Prng } from "../../../src/base/prng.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { PageFile } from "../../../src/storage/bolt/pages/page-file.ts";
import { isHalfRestored } from "../../../src/storage/restore/half-restored.ts";
import { restore, type Restore } from "../../../src/storage/restore/restore.ts";
import { bytesOf, newDigest, writeFile } from "../../../src/storage/restore/testing/rig.ts";
import { walExists } from "../../../src/storage/wal/wal.ts";
import { DB_PATH } from "./bbolt.ts";
import type { ScenarioOptions } from "./every-step.ts";
import { Ledger } from "./ledger.ts";
import { type Crashed, crashNow, Life, type LifeOptions, newWorld, type World } from "./life.ts";

const DATA = "data";
const WAL = "data/member/wal";
/** Path of the snapshot that is restored. */
export const SNAPSHOT = "/snapshot";
const MEMBER_ID = 5n;
const MEMBER = {
  id: MEMBER_ID,
  name: "default",
  peerUrls: ["http://localhost:2380"],
  clientUrls: [],
  isLearner: false,
};

/** Like the options of `crashAtEveryStep`, but `look` also gets the problems that were found. */
export type RestoreScenario = Omit<ScenarioOptions, "look"> & {
  readonly look: (crash: Crashed, problems: readonly string[]) => Promise<void>;
};

/**
 * Restores a snapshot and crashes a copy of the machine before each disk operation. From a
 * directory that is restored in part, a member must not start, or it must serve the whole snapshot.
 * A second attempt to restore must succeed.
 */
export async function crashRestoring(options: RestoreScenario): Promise<void> {
  const prng = new Prng(options.seed);
  const { snapshot, ledger } = makeSnapshot(prng, options);
  const crashes: Crashed[] = [];
  let step = -1;
  const world: World = newWorld(prng.uint32(), (name) => {
    if (step < 0) return;
    const mode = step % 3 === 0 ? "kill" : "power";
    const crashed = crashNow(world.disk, { mode, seed: prng.uint32() });
    crashes.push({ ...crashed, ledger, step: `restore step ${step} (${mode}): ${name}` });
    step += 1;
  });
  writeFile(world.disk, SNAPSHOT, snapshot);
  step = 0;
  restore(restoring(world));
  crashes.push({
    ...crashNow(world.disk, { mode: "power", seed: step }),
    ledger,
    step: "restored",
  });
  for (const crash of crashes) {
    const isDone = crash.step === "restored";
    await options.look(crash, judgeRestore(crash, isDone, options));
  }
}

/** Makes a snapshot of a member, as a client would have downloaded it. */
function makeSnapshot(prng: Prng, options: RestoreScenario) {
  const world = newWorld(prng.uint32(), () => {});
  const life = new Life(world, new Ledger(), prng.uint32(), options);
  life.verify();
  life.load(prng, options.answers);
  life.close();
  // Requests that were in flight may have taken effect; a second start finds out which did.
  const reopened = new Life(world, life.ledger, prng.uint32(), options);
  reopened.verify();
  reopened.close();
  const { disk } = world;
  const file = disk.openSync(DB_PATH, {});
  const { endPage, pageBytes } = new PageFile(disk, file, DB_PATH);
  disk.closeSync(file);
  const database = bytesOf(disk, DB_PATH).subarray(0, endPage * pageBytes);
  const snapshot = Buffer.concat([database, createHash("sha256").update(database).digest()]);
  return { snapshot, ledger: life.ledger };
}

/** How `SNAPSHOT` is restored to the data directory of a single member. */
export function restoring({ disk, clock }: World): Restore {
  return {
    disk,
    clock,
    newDigest,
    source: SNAPSHOT,
    dataDir: DATA,
    walDir: WAL,
    cluster: { clusterId: 7n, memberId: MEMBER_ID, members: [MEMBER] },
    skipDigest: false,
    bumpRevision: null,
    onProgress: () => {},
  };
}

/**
 * Returns the problems of what a restore has left. Unless it `isDone`, a start may be refused, and
 * the snapshot is restored once more on the same disk.
 */
export function judgeRestore(
  crash: Omit<Crashed, "step">,
  isDone: boolean,
  options: LifeOptions,
): readonly string[] {
  const problems: string[] = [];
  const { disk } = crash;
  if (isDone || isBegun(disk)) {
    // On a copy, since the second attempt needs the disk as the crash left it.
    const found = serve(crashNow(disk, { mode: "kill", seed: 1 }), crash.ledger, options);
    const isRefused = found !== null && found.startsWith("does not start");
    if (found !== null && (isDone || !isRefused)) problems.push(`half restored: ${found}`);
  }
  if (isDone) return problems;
  const { dataDir, walDir } = restoring(crash);
  for (const dir of [`${dataDir}/member`, walDir]) disk.removeTreeSync(dir);
  restore(restoring(crash));
  const again = serve(crashNow(disk, { mode: "power", seed: 2 }), crash.ledger, options);
  if (again !== null) problems.push(`restored again: ${again}`);
  return problems;
}

/** True when there are files that a start might take for a member. */
function isBegun(disk: VirtualDisk): boolean {
  return disk.existsSync(DB_PATH) || walExists({ disk, dir: WAL }) || isHalfRestored(disk, DATA);
}

/** Starts a member and returns null when it serves the whole snapshot, else the problem. */
function serve(world: World, ledger: Ledger, options: LifeOptions): string | null {
  let life: Life;
  try {
    life = new Life(world, ledger.clone(), 1, options);
  } catch (error) {
    return `does not start: ${String(error)}`;
  }
  life.verify();
  life.member.die();
  return life.problems[0] ?? null;
}
