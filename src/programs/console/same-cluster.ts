// A member's advertised URL can lead to another cluster, for example `localhost` behind a tunnel.
//
// Invariant: a connection to an endpoint that the user did not give carries no call, and so no
// token or password, until it has named the cluster of the member list.

import { setTimeout as sleep } from "node:timers/promises";
import type { Connection } from "../../client/transport/connection.ts";
import type { Endpoint } from "../../client/transport/endpoint.ts";
import { METHODS } from "../../client/transport/method.ts";
import type { Pool } from "../../client/transport/pool.ts";
import { encodeWatchCreation } from "../../client/transport/watch-messages.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";

const RETRY_MS = 1000;
const WATCH_REQUEST = encodeWatchCreation({});

/** The cluster id in the first response to a call without a token; undefined if there is none. */
function askClusterId(connection: Connection, isWatch: boolean): Promise<bigint | undefined> {
  const { path } = isWatch ? METHODS.watch : METHODS.status;
  const message = isWatch ? WATCH_REQUEST : new Uint8Array();
  const decode = isWatch ? pb.decodeWatchResponse : pb.decodeStatusResponse;
  return new Promise((resolve) => {
    const request = { path, message, extraFields: [], isOpen: isWatch, hasBackpressure: false };
    const call = connection.start(request, {
      onMessage: (bytes) => {
        // A server that sends garbage is no member.
        resolve(
          Promise.try(() => decode(bytes, 0, bytes.length).header?.clusterId).catch(() => 0n),
        );
        call!.abandon();
      },
      wantsMore: () => true,
      onEnd: () => resolve(undefined),
    });
    if (call === null) resolve(undefined);
  });
}

/** What the guards of all pools trust. */
export interface Trusted {
  readonly given: readonly Endpoint[];
  /** From the last member list. */
  clusterId: bigint | null;
}

/** The `guard` of a pool. */
export class SameClusterGuard {
  readonly #pool: Pool;
  readonly #trusted: Trusted;
  /** The cluster of each connection to a discovered endpoint; undefined until it has answered. */
  readonly #clusterIds = new Map<Connection, bigint | undefined>();

  constructor(pool: Pool, trusted: Trusted) {
    this.#pool = pool;
    this.#trusted = trusted;
  }

  add(connection: Connection): void {
    if (!this.allows(connection)) void this.#identify(connection);
  }

  remove(connection: Connection): void {
    this.#clusterIds.delete(connection);
  }

  allows(connection: Connection): boolean {
    const { given, clusterId } = this.#trusted;
    return given.includes(connection.endpoint) || this.#clusterIds.get(connection) === clusterId;
  }

  async #identify(connection: Connection): Promise<void> {
    this.#clusterIds.set(connection, undefined);
    while (this.#clusterIds.has(connection)) {
      // With authentication, Status may need a token. The refusal of a watch has a header too.
      const id = (await askClusterId(connection, false)) ?? (await askClusterId(connection, true));
      if (id !== undefined && this.#clusterIds.has(connection)) {
        this.#clusterIds.set(connection, id);
        return this.#pool.wake();
      }
      await sleep(RETRY_MS, undefined, { ref: false });
    }
  }
}
