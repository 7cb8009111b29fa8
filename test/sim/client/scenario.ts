import assert from "node:assert/strict";
import { test } from "node:test";
import { EtcdError, GrpcCode, withContext } from "../../../src/client/errors.ts";
import type { Client, ClientOptions } from "../../../src/client/index.ts";
import { ClientWorld } from "./world.ts";

/** What a scenario runs in. Clients are numbered from 1 in the order of `connect`. */
export interface Scene {
  readonly world: ClientWorld;
  connect(options?: ClientOptions): Client;
}

/** A test in virtual time. Afterwards it closes the clients, which must leave no timer. */
export function scenario(name: string, body: (scene: Scene) => Promise<void>, seed = 1): void {
  test(name, async () => {
    const world = await ClientWorld.start(seed);
    const clients: Client[] = [];
    const timers = new Set<string>();
    const connect = (options: ClientOptions = {}): Client => {
      const client = world.connect(options);
      const id = clients.push(client);
      const { platform } = client;
      const { startTimer, cancelTimer } = platform;
      platform.startTimer = (delayMs, callback) => {
        const handle = startTimer(delayMs, () => {
          timers.delete(`${id}:${handle}`);
          callback();
        });
        timers.add(`${id}:${handle}`);
        return handle;
      };
      platform.cancelTimer = (handle) => {
        timers.delete(`${id}:${handle}`);
        cancelTimer(handle);
      };
      return client;
    };
    await world.until(body({ world, connect }), 600_000);
    for (const client of clients) client.close();
    await world.until(world.sleep(200));
    assert.deepEqual([...timers], [], "timers after close");
  });
}

/** Breaks a random connection of the first `clients` clients every few ms, until `work` ends. */
export async function withResets<T>(
  world: ClientWorld,
  clients: number,
  work: Promise<T>,
): Promise<T> {
  let isDone = false;
  const breaking = async (): Promise<void> => {
    while (!isDone) {
      await world.sleep(1 + world.prng.float() * 30);
      world.reset(1 + Math.floor(world.prng.float() * clients));
    }
  };
  void breaking();
  return work.finally(() => (isDone = true));
}

/** Repeats a call whose lease grant or first write was cut off by a reset. */
export async function again<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if ((error as { code?: string }).code !== "Unavailable") throw error;
    }
  }
}

/** Collects what a loop yields. `ended` resolves when the loop ends. */
export function collect<T>(loop: AsyncIterable<T>): { seen: T[]; ended: Promise<void> } {
  const seen: T[] = [];
  const ended = (async () => {
    for await (const each of loop) seen.push(each);
  })();
  return { seen, ended };
}

/** Makes some of the client's transactions fail with an unknown outcome, and arrive later. */
export function delayWrites(
  world: ClientWorld,
  client: Client,
  delayMs: () => number | null,
): void {
  const run = client.kv.runTxn.bind(client.kv);
  client.kv.runTxn = (parts, options) => {
    const ms = delayMs();
    if (ms === null) return run(parts, options);
    void world.sleep(ms).then(() => run(parts).catch(() => {}));
    const error = new EtcdError(GrpcCode.unavailable, "the member is frozen");
    return Promise.reject(withContext(error, { mayHaveApplied: true }));
  };
}
