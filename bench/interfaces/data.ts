/** The data that rows share, and the checks of what a member holds. */
import assert from "node:assert/strict";
import path from "node:path";
import { mapConcurrently } from "../../scripts/test/job.ts";
import type { Server } from "../servers.ts";
import { checkedLoad, PREFIX, Stage } from "./stage.ts";

/** The large inputs that many rows use, in keys, so that their data is prepared once. */
export const KEYS = { listed: 200_000, file: 500_000 } as const;

/** The key that skein-load writes for an index. */
export function keyOf(index: number): string {
  return PREFIX + String(index).padStart(10, "0");
}

/** Makes `count` calls, `inFlight` at a time. */
export function repeat<T>(count: number, inFlight: number, call: (at: number) => Promise<T>) {
  return mapConcurrently([...Array(count).keys()], inFlight, call);
}

/** Writes the first `keys` keys in large transactions. `value` is in bytes. */
export function preload({ address }: Server, keys: number, value = 256): Promise<void> {
  return checkedLoad(address, { workload: "preload", keys, value, conns: 1, inflight: 4 });
}

/** A data directory that Skein or etcd has filled. Rows must copy it. */
export async function dataDirOf(stage: Stage, keys: number, isSkein = stage.isSkein, value = 256) {
  const { shared } = stage;
  const name = `${isSkein ? "skein" : "etcd"}-${keys}-${value}`;
  if (!shared.prepared.has(name)) {
    await using own = new Stage(isSkein, shared);
    const dataDir = path.join(shared.dir, name);
    await preload(await own.member({ dataDir }), keys, value);
    shared.prepared.set(name, dataDir);
  }
  return shared.prepared.get(name)!;
}

/** Starts a member that already has `keys` keys. */
export async function filledMember(stage: Stage, keys: number, value = 256): Promise<Server> {
  return stage.member({ copyOf: await dataDirOf(stage, keys, stage.isSkein, value) });
}

/** A snapshot that etcd has saved. */
export async function snapshotOf({ shared }: Stage, keys: number): Promise<string> {
  const name = `snapshot-${keys}`;
  if (!shared.prepared.has(name)) {
    await using own = new Stage(false, shared);
    const file = path.join(shared.dir, name);
    await own.ctl(await filledMember(own, keys), "snapshot", "save", file);
    shared.prepared.set(name, file);
  }
  return shared.prepared.get(name)!;
}

/** Checks the number of keys and the last value, and returns the member's revision. */
export async function checkKeys(stage: Stage, member: Server, keys: number): Promise<number> {
  const get = async (...args: string[]) =>
    JSON.parse(await stage.etcdctl(member, "get", "-w=json", ...args));
  const { count, header } = await get(PREFIX, "--prefix", "--limit=1");
  assert.equal(count, keys);
  const { kvs } = await get(keyOf(keys - 1));
  assert.equal(Buffer.from(kvs[0].value, "base64").length, 256);
  return header.revision;
}

/** Checks that `text` names each of the first `keys` keys once, in order. */
export function checkListing(text: string, keys: number): void {
  const found = text.match(/bench\/\d{10}/g) ?? [];
  assert.equal(found.length, keys);
  assert.ok(found.every((key, at) => key === keyOf(at)));
}
