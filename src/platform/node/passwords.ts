/** bcrypt off the event loop. The libraries are loaded on first use. */
import { Worker } from "node:worker_threads";
import type { Passwords } from "../crypto.ts";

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
  const name = import.meta.url.endsWith(".ts") ? "./bcrypt-worker.ts" : "./bcrypt-worker.js";
  const options = { workerData: [password, costOrHash], execArgv: [], name: "bcrypt" };
  return new Promise((resolve, reject) => {
    new Worker(new URL(name, import.meta.url), options).on("message", resolve).on("error", reject);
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
      .then(done, () => done(false));
  },
};
