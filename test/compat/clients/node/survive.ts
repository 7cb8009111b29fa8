/**
 * `node survive.ts 127.0.0.1:2379`: holds a lease, a lock and a watch with npm's etcd3 while its
 * connections and its server are lost. ../survive.ts runs this program and writes a line to its
 * input after each disturbance.
 */
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { Etcd3, EtcdLockFailedError, type Namespace } from "etcd3";
import { runCase } from "./scene.ts";

/** TTL in seconds, longer than a server takes to start on a busy machine. */
const TTL = 60;
const RETRY_MS = 100;

const etcd = new Etcd3({ hosts: `http://${process.argv[2]}` });
const keys: Namespace = etcd.namespace("interop/node/survive/");
const lease = keys.lease(TTL);
let lost: unknown = null;
lease.on("lost", (error) => (lost = error));
await lease.put("leased").value("1");
const lock = await keys.lock("lock").ttl(TTL).acquire();
const watcher = await keys.watch().prefix("n/").create();
const seen: string[] = [];
watcher.on("put", ({ key }) => seen.push(key.toString()));

console.log("holding");
const written: string[] = [];
for await (const what of createInterface({ input: process.stdin })) {
  console.log(await runCase(`held after ${what}`, check));
  console.log("next");
}
console.log(await runCase("the watch missed nothing", () => brought()));
console.log(await runCase("given back", giveBack));
process.exit();

async function check(): Promise<void> {
  // After a failure, this client refuses all calls for a while.
  while (
    !(await keys.get("leased").then(
      () => true,
      () => false,
    ))
  )
    await pause();
  const key = `n/${written.length}`;
  await keys.put(key).value("1");
  written.push(key);
  await brought();
  assert.equal((await lease.keepaliveOnce()).TTL, String(TTL));
  assert.equal(lost, null);
  assert.equal(await keys.get("leased"), "1");
  await assert.rejects(keys.lock("lock").acquire(), EtcdLockFailedError);
}

async function brought(): Promise<void> {
  while (seen.length < written.length) await pause();
  assert.deepEqual(seen, written);
}

async function giveBack(): Promise<void> {
  await lock.release();
  await (await keys.lock("lock").acquire()).release();
  await lease.revoke();
  assert.equal(await keys.get("leased"), null);
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, RETRY_MS));
}
