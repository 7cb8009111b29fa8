// Older versions of etcd answer a progress request at once, ahead of events that they have not sent
// yet. A feed would then skip those events. So such a member gets no progress requests.
//
// Unlike the client library, the proxy also sends none to a server that answers `Status` with
// `Unimplemented`, which may be a gateway in front of an old etcd. One early answer would make all
// clients of a feed miss events, whereas the proxy can serve watches and reads without progress.

import { EtcdError } from "../../client/errors.ts";
import type { Connection } from "../../client/transport/connection.ts";
import type { CallHandler, LiveCall } from "../../client/transport/live-call.ts";
import { PROGRESS_REQUEST, progressOrderOf } from "../../client/transport/progress-support.ts";
import type { Logger } from "../../platform/logger.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { Code } from "../../rpc/rpc.ts";
import { emptyCall } from "./pacing.ts";

const STATUS = emptyCall("/etcdserverpb.Maintenance/Status");

/** Asks each connection for its member's version. A member cannot change it without a restart. */
export class ProgressRequests {
  readonly #logger: Logger;
  /** Whether the member may get progress requests; or the calls that wait for that answer. */
  readonly #states = new WeakMap<Connection, boolean | Set<LiveCall>>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  isLacking(connection: Connection): boolean {
    return this.#states.get(connection) === false;
  }

  /** Sends a progress request on `call` as soon as that is known to be safe, or never. */
  request(connection: Connection, call: LiveCall): void {
    const state = this.#states.get(connection) ?? this.#ask(connection);
    if (state === true) call.send(PROGRESS_REQUEST);
    else if (state !== false) state.add(call);
  }

  /** If the member gives no answer, the waiting requests are dropped, and the next asks again. */
  #ask(connection: Connection): Set<LiveCall> {
    const waiting = new Set<LiveCall>();
    let version = "";
    const handler: CallHandler = {
      onMessage: (message) => (version = versionIn(message)),
      wantsMore: () => true,
      onEnd: ({ code, message }) => {
        const order = progressOrderOf(code === Code.ok ? version : new EtcdError(code, message));
        if (order === "unknown") return this.#states.delete(connection);
        this.#states.set(connection, order === "ordered");
        if (order !== "ordered") return this.#warn(connection, version);
        for (const call of connection.calls()) if (waiting.has(call)) call.send(PROGRESS_REQUEST);
      },
    };
    if (connection.start(STATUS, handler) !== null) this.#states.set(connection, waiting);
    return waiting;
  }

  #warn({ endpoint }: Connection, version: string): void {
    this.#logger.log("warn", "a member is too old for progress requests, so the proxy sends none", {
      endpoint: endpoint.text,
      version,
      remedy: "Upgrade it to etcd 3.4.31, 3.5.13 or later.",
    });
  }
}

function versionIn(status: Uint8Array): string {
  try {
    return pb.decodeStatusResponse(status, 0, status.length).version;
  } catch (error) {
    if (error instanceof ProtoError) return "";
    throw error;
  }
}
