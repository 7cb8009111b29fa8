/** A thread that hashes or verifies one password; see `WORKER_BCRYPT`. */
import { parentPort, workerData } from "node:worker_threads";
import { compareSync, hashSync } from "bcryptjs";

const [password, costOrHash] = workerData as [string, number | string];
parentPort!.postMessage(
  typeof costOrHash === "number"
    ? hashSync(password, costOrHash)
    : compareSync(password, costOrHash),
);
