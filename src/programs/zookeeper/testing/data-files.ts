// ZooKeeper's files for the tests of the import: recorded ones, and synthetic ones.
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { adler32 } from "../import/files.ts";
import { recover } from "../import/recover.ts";
import { JuteWriter } from "../protocol/jute.ts";

/** Contents by name. */
export type Files = Record<string, Buffer>;
/** A number is an int, a bigint is a long, and text and bytes get a length. */
export type Field = number | bigint | boolean | string | Buffer;

/** The files that `npm run long -- zookeeper-differential --record` had ZooKeeper 3.9.6 write. */
export function recordedFiles(): Files {
  const dir = path.join(import.meta.dirname, "../import/fixtures");
  return Object.fromEntries(readdirSync(dir).map((name) => [name, readFileSync(`${dir}/${name}`)]));
}

/** Recovers from one directory, and collects the warnings. */
export function recoverFrom(files: Files) {
  const names = Object.keys(files);
  const warnings: string[] = [];
  const source = { snapshots: names, logs: names, read: (name: string) => files[name] };
  return { ...recover(source, (text) => warnings.push(text)), warnings };
}

/** Encodes the fields in order. */
export function jute(...fields: Field[]): Buffer {
  const out = new JuteWriter();
  for (const each of fields) {
    if (typeof each === "number") out.int(each);
    else if (typeof each === "bigint") out.int(Number(each >> 32n)).int(Number(each & 0xffffffffn));
    else if (typeof each === "boolean") out.bool(each);
    else out.buffer(Buffer.from(each));
  }
  return out.take();
}

/** A log of these transactions, which ends with 100 zeros. */
export function logOf(...txns: Buffer[]): Buffer {
  const records = txns.flatMap((txn) => [jute(BigInt(adler32(txn)), txn), Buffer.from("B")]);
  return Buffer.concat([Buffer.from("ZKLG"), jute(2, 0n), ...records, Buffer.alloc(100)]);
}

/** The fields of a node in a snapshot. The root has the path "". */
export function storedNode(name: string, { mzxid = 0n, pzxid = 0n, owner = 0n } = {}): Field[] {
  return [name, "", -1n, 0n, mzxid, 0n, 0n, 0, 0, 0, owner, pzxid];
}

/** A snapshot of these nodes. Without `finalZxid`, it ends after its first checksum. */
export function snapshotOf(nodes: Field[], finalZxid?: bigint): Buffer {
  const sealed = (...parts: Buffer[]) =>
    Buffer.concat([...parts, jute(BigInt(adler32(Buffer.concat(parts))), "/")]);
  const tree = sealed(Buffer.from("ZKSN"), jute(2, -1n, 0, 0, ...nodes, "/"));
  return finalZxid === undefined ? tree : sealed(tree, jute(finalZxid));
}
