import type { Obstacle } from "../../base/old-etcd.ts";
import { inOneGo } from "../../base/sliced.ts";
import { readingV2Store } from "../../state/apply/v2-store.ts";
import { walExists } from "../../storage/wal/wal.ts";
import { type Invocation, textFlag } from "./invocation.ts";

/** What the server would object to in the v2 store of `--data-dir`, or null. Its etcd may run. */
export function directoryObstacle({ flags, world: { disk } }: Invocation): Obstacle | null {
  const dataDir = textFlag(flags, "data-dir");
  const walDir = textFlag(flags, "wal-dir") || `${dataDir}/member/wal`;
  if (!walExists({ disk, dir: walDir })) {
    const remedy = "Check --data-dir and --wal-dir, and that this user may read them.";
    return { message: `${walDir} has no log`, remedy };
  }
  const found = inOneGo(readingV2Store({ disk, dataDir, walDir }));
  return "obstacle" in found ? found.obstacle : null;
}
