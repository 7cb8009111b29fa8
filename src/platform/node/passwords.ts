/** bcrypt off the event loop. The libraries are loaded on first use. */
import type { Passwords } from "../crypto.ts";
import { startWorker } from "./assets.ts";

/** By default a thread reserves 512 MiB for its code, and V8 aborts if `ulimit -v` refuses that. */
const CODE_RANGE_MIB = 8;

/** What both bcrypt libraries can do. */
export interface Bcrypt {
  hash(password: string, cost: number): Promise<string>;
  verify(password: string, hash: string): Promise<boolean>;
}

/** Loads the native library, which runs in libuv's pool. Rejects if this platform has no binary. */
export function nativeBcrypt(): Promise<Bcrypt> {
  return import("@node-rs/bcrypt");
}

/** The fallback in JavaScript. Each operation has its own thread, so it uses no memory at rest. */
export const WORKER_BCRYPT: Bcrypt = { hash: inWorker<string>, verify: inWorker<boolean> };

function inWorker<T>(password: string, costOrHash: number | string): Promise<T> {
  const resourceLimits = { codeRangeSizeMb: CODE_RANGE_MIB };
  const options = { workerData: [password, costOrHash], name: "bcrypt", resourceLimits };
  return new Promise((resolve, reject) => {
    startWorker("src/platform/node/bcrypt-worker.ts", options)
      .on("message", resolve)
      .on("error", reject);
  });
}

function library(): Promise<Bcrypt> {
  return nativeBcrypt().catch(() => WORKER_BCRYPT);
}

/** Uses the native library where it is installed, and the fallback elsewhere. */
export const NODE_PASSWORDS: Passwords = {
  hash(password, cost, done) {
    library()
      .then((bcrypt) => bcrypt.hash(password, cost))
      .then(done, done);
  },
  verify(password, hash, done) {
    library()
      .then((bcrypt) => bcrypt.verify(password, hash))
      .then(done, done);
  },
};
