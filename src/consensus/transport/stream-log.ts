// etcd's log lines about the streams between members. Start scripts wait for them, so their texts
// are an interface (docs/design/testing.md#third-party-programs). Some scripts delete the member's
// data after a line about a mismatch. Invariant: such a line is written only where etcd would write
// it.

import type { Clock } from "../../platform/clock.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { LogFields, Logger } from "../../platform/logger.ts";
import type { Identity } from "./identity.ts";
import type { StreamKind } from "./stream-dialer.ts";

const STREAM_NAMES: Readonly<Record<StreamKind, string>> = {
  msgapp: "stream MsgApp v2",
  message: "stream Message",
};

/** A peer has four streams, so each of the lines can report four outages in a period. */
const LINES = { periodMs: 10_000, max: 16 } as const;

/** This member is the reader of the streams that it has dialled. */
type StreamRole = "reader" | "writer";

/** Logs about the streams of one peer. Peers dial ten times a second, so repeats are left out. */
export class StreamLog {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #identity: Identity;
  readonly #peerId: string;
  /** The other cluster that the peer last named; empty once it has accepted a stream. */
  #otherCluster = "";
  /** True once a misdirected request was logged, until the peer opens a stream. */
  #isMisdirected = false;
  /** The streams that are open, each as its role and its kind. */
  readonly #open = new Set<string>();
  readonly #throttle = new LogThrottle(LINES.periodMs, LINES.max);
  #lines = 0;

  constructor(logger: Logger, clock: Clock, identity: Identity, peerId: bigint) {
    this.#clock = clock;
    this.#logger = logger;
    this.#identity = identity;
    this.#peerId = peerId.toString(16);
  }

  /** A stream is open. */
  established(role: StreamRole, kind: StreamKind): void {
    if (role === "reader") this.#otherCluster = "";
    else this.#isMisdirected = false;
    this.#open.add(role + kind);
    const fields = this.#admit("established", role, kind);
    if (fields === null) return;
    this.#logger.log("info", "established TCP streaming connection with remote peer", fields);
  }

  /** A stream has ended, or a dial has failed. Only the end of an open stream is logged. */
  lost(role: StreamRole, kind: StreamKind, reason: { readonly error?: string } = {}): void {
    const fields = this.#open.delete(role + kind) ? this.#admit("lost", role, kind) : null;
    if (fields === null) return;
    const message = "lost TCP streaming connection with remote peer";
    this.#logger.log("warn", message, { ...fields, ...reason });
  }

  /** Returns the fields of a line about a stream, or null if there were too many such lines. */
  #admit(event: string, role: StreamRole, kind: StreamKind): LogFields | null {
    this.#lines += 1;
    const omitted = this.#throttle.admit(this.#clock.monotonicMs(), event, this.#lines);
    if (omitted === null) return null;
    return {
      [`stream-${role}-type`]: STREAM_NAMES[kind],
      "local-member-id": this.#identity.memberId.toString(16),
      "remote-peer-id": this.#peerId,
      ...omitted,
    };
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
