// etcd's log lines about the streams between members. Start scripts wait for them, so their texts
// are an interface (docs/internals/programs.md). Some scripts delete the member's data after a
// line about a mismatch. Invariant: such a line is written only where etcd would write it.

import type { Logger } from "../../platform/logger.ts";
import type { Identity } from "./identity.ts";
import type { StreamKind } from "./stream-dialer.ts";

const STREAM_NAMES: Readonly<Record<StreamKind, string>> = {
  msgapp: "stream MsgApp v2",
  message: "stream Message",
};

/** Logs about the streams of one peer. Peers dial ten times a second, so repeats are left out. */
export class StreamLog {
  readonly #logger: Logger;
  readonly #identity: Identity;
  readonly #peerId: string;
  /** The other cluster that the peer last named; empty once it has accepted a stream. */
  #otherCluster = "";
  /** True once a misdirected request was logged, until the peer opens a stream. */
  #isMisdirected = false;

  constructor(logger: Logger, identity: Identity, peerId: bigint) {
    this.#logger = logger;
    this.#identity = identity;
    this.#peerId = peerId.toString(16);
  }

  /** A stream is open. This member is the reader of those that it has dialled. */
  established(role: "reader" | "writer", kind: StreamKind): void {
    if (role === "reader") this.#otherCluster = "";
    else this.#isMisdirected = false;
    this.#logger.log("info", "established TCP streaming connection with remote peer", {
      [`stream-${role}-type`]: STREAM_NAMES[kind],
      "local-member-id": this.#identity.memberId.toString(16),
      "remote-peer-id": this.#peerId,
    });
  }

  /** The server at the peer's URL has refused a stream, and belongs to the cluster `clusterId`. */
  otherCluster(clusterId: string): void {
    if (clusterId === this.#otherCluster) return;
    this.#otherCluster = clusterId;
    this.#logger.log("warn", "request sent was ignored by remote peer due to cluster ID mismatch", {
      "remote-peer-id": this.#peerId,
      "remote-peer-cluster-id": clusterId,
      "local-member-id": this.#identity.memberId.toString(16),
      "local-member-cluster-id": this.#identity.clusterId.toString(16),
      error: "cluster ID mismatch",
    });
  }

  /** The peer has asked for a stream, and expects the member `wantedId` at this member's URL. */
  misdirected(wantedId: string): void {
    if (this.#isMisdirected) return;
    this.#isMisdirected = true;
    this.#logger.log("warn", "ignored streaming request; ID mismatch", {
      "local-member-id": this.#identity.memberId.toString(16),
      "remote-peer-id-header": wantedId,
      "remote-peer-id-from": this.#peerId,
      "cluster-id": this.#identity.clusterId.toString(16),
    });
  }
}
