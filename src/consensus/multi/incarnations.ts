// A node id comes from the application, so a node that has lost its directory can return under it,
// without its votes and acknowledgements. Each directory therefore gets a random number, its
// incarnation, and each node remembers the incarnations of its peers.
//
// The file `nodes` has a line "ID INCARNATION" for this node and for each peer, and then a
// checksum.

import { crc32c } from "../../base/crc32c.ts";
import type { Random } from "../../platform/random.ts";
import { readTextFile, writeTextFile } from "../../platform/text-file.ts";
import { damaged, type Directory } from "./files.ts";

/** Stands for the incarnation of a node that has never been heard from. */
export const UNKNOWN = 0;

/** The incarnations that one node knows. Changes are durable, and block. */
export class Incarnations {
  readonly #dir: Directory;
  readonly #path: string;
  readonly #known = new Map<bigint, number>();

  /** @throws DiskError, DamagedFileError */
  constructor(dir: Directory, ownId: bigint, random: Random) {
    this.#dir = dir;
    this.#path = `${dir.path}/nodes`;
    if (dir.disk.existsSync(this.#path)) this.#read();
    if (!this.#known.has(ownId)) this.remember(ownId, random.uint32() || 1);
  }

  of(node: bigint): number {
    return this.#known.get(node) ?? UNKNOWN;
  }

  /** @throws DiskError */
  remember(node: bigint, incarnation: number): void {
    this.#known.set(node, incarnation);
    writeTextFile(this.#dir.disk, this.#path, this.#text());
  }

  #text(): string {
    const lines = Array.from(this.#known, (pair) => `${pair.join(" ")}\n`).join("");
    return `${lines}${crc32c(new TextEncoder().encode(lines))}\n`;
  }

  #read(): void {
    const text = readTextFile(this.#dir.disk, this.#path);
    for (const [, node, incarnation] of text.matchAll(/^(\d+) (\d+)$/gmu)) {
      this.#known.set(BigInt(node!), Number(incarnation));
    }
    if (text !== this.#text()) throw damaged(this.#path, "its checksum is wrong");
  }
}
