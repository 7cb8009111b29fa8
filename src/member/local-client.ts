import { Client } from "../client/client.ts";
import type { ClientOptions } from "../client/client-options.ts";
import { nodePlatform } from "../client/node-socket.ts";
import type { ClientPlatform, ClientSocket, SocketHandler } from "../client/platform.ts";
import type { Member } from "./member.ts";

/** The options of `Client`, without those that say where and how to connect. */
export type LocalClientOptions = Omit<ClientOptions, "url" | "endpoints" | "clusters" | "tls">;

/**
 * A client that reaches `member` in memory. It speaks gRPC like any other client, so permissions,
 * limits and the audit log apply to it. The caller closes it.
 */
export function localClient(
  member: Pick<Member, "connect">,
  options: LocalClientOptions = {},
): Client {
  return new Client(localClientOptions(member, options));
}

/** The options of such a client, for a caller that makes its own connections. */
export function localClientOptions(
  member: Pick<Member, "connect">,
  options: LocalClientOptions = {},
): ClientOptions {
  const base = options.platform ?? nodePlatform();
  const platform: ClientPlatform = {
    ...base,
    connect: (_target, _tls, handler) => connect(member, base, handler),
  };
  // A member in this process cannot hang while the client runs.
  return { keepalive: null, ...options, endpoints: ["in-process"], platform };
}

function connect(
  member: Pick<Member, "connect">,
  platform: ClientPlatform,
  handler: SocketHandler,
): ClientSocket {
  const socket = member.connect();
  let isClosed = false;
  platform.defer(() => {
    if (!isClosed) handler.onOpen();
  });
  socket.attach({
    onData: (chunk) => handler.onData(chunk),
    onDrain: () => handler.onDrain(),
    onEnd: () => socket.destroy(),
    onClose: () => {
      isClosed = true;
      handler.onClose("the member is closed");
    },
  });
  return socket;
}
