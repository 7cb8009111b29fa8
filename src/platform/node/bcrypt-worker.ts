/** A thread that hashes or verifies one password; see `WORKER_BCRYPT`. */
import { parentPort, workerData } from "node:worker_threads";
import { compareSync, hashSync } from "bcryptjs";

function matches(password: string, hash: string): boolean {
  try {
    return compareSync(password, hash);
  } catch {
    // The library has no class for the errors of a malformed hash.
    return false;
  }
}

const [password, costOrHash] = workerData as [string, number | string];
parentPort!.postMessage(
  typeof costOrHash === "number" ? hashSync(password, costOrHash) : matches(password, costOrHash),
);
