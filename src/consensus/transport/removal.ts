// The answer by which a peer tells this member that it was removed. It stops the member, and an
// only voter for good. Any server may listen at a peer's URL, so a status alone proves nothing.

import { byteText } from "../../base/text.ts";

/**
 * The texts in the answers to a removed member: 403 for a message, and 410 for a stream. etcd 3.5
 * to 3.7 send only the second. Their code prepares the first, but they answer a message with 500.
 */
export const REMOVED_TEXTS = {
  403: "cannot process message from removed member",
  410: "removed member",
} as const;

/** The part of a body that is kept. Both texts come at its beginning. */
const TEXT_BYTES_MAX = 1024;

/** A response of whatever listens at a peer's URL, with the beginning of its body. */
export class PeerAnswer {
  readonly #status: number;
  readonly #fields: ReadonlyMap<string, string>;
  #text = "";

  /** The names of `fields` are in lower case. */
  constructor(status: number, fields: ReadonlyMap<string, string>) {
    this.#status = status;
    this.#fields = fields;
  }

  /** The id of the member that has answered. Null if it gives none, as etcd does. */
  get from(): bigint | null {
    const id = this.#fields.get("x-server-from") ?? "";
    return /^[0-9a-f]{1,16}$/u.test(id) ? BigInt(`0x${id}`) : null;
  }

  /** True if `addBody` ignores further bytes. */
  get isFull(): boolean {
    return this.#text.length === TEXT_BYTES_MAX;
  }

  addBody(bytes: Uint8Array, start = 0, end = bytes.length): this {
    const last = Math.min(end, start + TEXT_BYTES_MAX - this.#text.length);
    this.#text += byteText(bytes.subarray(start, last));
    return this;
  }

  /**
   * True if a member of cluster `clusterId` says that the caller was removed. The cluster's id is
   * not enough, because a web server may repeat the fields of the request.
   */
  saysRemoved(clusterId: bigint): boolean {
    const status = this.#status;
    if (status !== 403 && status !== 410) return false;
    const isOfCluster = this.#fields.get("x-etcd-cluster-id") === clusterId.toString(16);
    return isOfCluster && this.#text.includes(REMOVED_TEXTS[status]);
  }
}
