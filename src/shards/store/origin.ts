// The record in a group's file that says whose file it is, and from which log its keys come.

import { newSpan } from "../../base/span.ts";
import { termDigest } from "../../consensus/term-digest.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { Backend, BackendReader } from "../../storage/backend/backend.ts";

const ORIGIN_KEY = new TextEncoder().encode("origin");

/** Null for a file that no replica has used yet. @throws ProtoError */
export function readOrigin(backend: BackendReader): pb.Origin | null {
  const stored = newSpan();
  if (!backend.get("meta", ORIGIN_KEY, stored)) return null;
  return pb.decodeOrigin(stored.bytes, stored.start, stored.end);
}

/** Changes become durable with the next commit of the file. */
export class FileOrigin {
  readonly #backend: Backend;
  #value: pb.Origin | null;

  constructor(backend: Backend) {
    this.#backend = backend;
    this.#value = readOrigin(backend);
  }

  /** See `readOrigin`. */
  get value(): Readonly<pb.Origin> | null {
    return this.#value;
  }

  update(fields: Partial<pb.Origin>): void {
    this.#value = { ...(this.#value ?? pb.createOrigin()), ...fields };
    this.#backend.put("meta", ORIGIN_KEY, pb.encodeOriginToBytes(this.#value));
  }

  /** Call for each command. A fork begins with an election, so the first of each term is enough. */
  applied(command: Uint8Array, index: number, term: number): void {
    if (term === this.#value!.term) return;
    this.update({ term, history: termDigest(index, command, this.#value!.history) });
  }
}
