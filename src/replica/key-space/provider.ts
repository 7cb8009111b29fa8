import type { Sliced } from "../../base/sliced.ts";
import type { PeerConnection } from "../../consensus/transport/snapshot-receiver.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { KeySpace } from "../../service/key-space.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";
import type { MemberConfig } from "../config.ts";
import type { KeySpaceHost } from "./host.ts";

/** A file that the member has open. It shows whether its directory is still in place. */
export interface OpenPath {
  readonly path: string;
  /** False for a file of a log. */
  readonly isDatabase: boolean;
}

/** What a provider may use of the process. */
export interface ProviderOptions {
  readonly platform: ProcessPlatform;
  /** The transport of the member's replica, which knows the reachable members. */
  readonly transport: Transport;
  readonly onFatal: (error: Error) => void;
}

/**
 * Gives each replica of a process its key space, and owns what must outlive a replica.
 *
 * The life cycle is `opening`, `newKeySpace` and `opened`, again for each replica that a Raft
 * snapshot brings; then `handOver` and `close`.
 */
export interface KeySpaceProvider {
  /** Opens the provider's files, before those of the replica. @throws StartError, BoltError */
  opening(config: MemberConfig): Sliced<void>;
  /** @throws StartError if the replica's data does not fit the configuration. */
  newKeySpace(host: KeySpaceHost): KeySpace;
  /** The replica is built. @throws StartError */
  opened(): void;
  /** Takes a request of the peer port. Returns null if the request is for the replica. */
  servePeer(exchange: Exchange, connection: PeerConnection): ReturnType<Serve> | null;
  /** The error for self-repair if `error` shows damage of the provider's files; otherwise null. */
  damageOf(error: unknown): Error | null;
  /** See `GuardedReplica.openPaths`. */
  openPaths(): readonly OpenPath[];
  /** Stops voting for good, but keeps the provider's files readable for a snapshot. */
  freeze(): void;
  /** After a fatal fault: nothing more is committed, sent or applied. */
  fail(): void;
  /** Begins a graceful shutdown, while the replica still runs. `done` is always called. */
  handOver(done: () => void): void;
  /** Closes the provider's files, after those of the replica. May be called more than once. */
  close(done: () => void): void;
}
