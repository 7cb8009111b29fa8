/** Many Raft groups in one process: `import { startNode } from "skeindb/multiraft"`. */
import { addressOf, joinHostPort, type SocketAddress } from "../base/address.ts";
import {
  type Done,
  MultiRaft,
  MultiRaftError,
  type MultiRaftOptions,
  SocketTransport,
  type StateMachine,
} from "../consensus/multi/index.ts";
import type { Logger } from "../platform/logger.ts";
import type { Listener } from "../platform/network.ts";
import { NodeClock } from "../platform/node/clock.ts";
import { NodeDisk } from "../platform/node/disk.ts";
import { NodeNetwork } from "../platform/node/network.ts";
import { requireNodeForDisk } from "../platform/node/platform.ts";
import { NodeRandom } from "../platform/node/random.ts";

export * from "../consensus/multi/index.ts";

/** The real clock, file system and source of randomness, for `new MultiRaft`. */
export interface SystemPlatform extends Omit<MultiRaftOptions<never>["platform"], "logger"> {
  /** Ends the disk's thread. Call it after the node has closed. */
  close(): Promise<void>;
}

/** Creates the platform for one `new MultiRaft` with your own transport. `startNode` needs none. */
export function systemPlatform(): SystemPlatform {
  requireNodeForDisk();
  const disk = new NodeDisk();
  let closed: Promise<void> | undefined;
  const close = (): Promise<void> => (closed ??= new Promise((resolve) => disk.close(resolve)));
  return { clock: new NodeClock(), disk, random: new NodeRandom(), close };
}

export interface NodeOptions<Machine extends StateMachine> extends Omit<
  MultiRaftOptions<Machine>,
  "platform" | "transport" | "scheduler"
> {
  /** `host:port` for the connections of other nodes. Port 0 takes a free one. */
  readonly listen: string;
  /** `host:port` of another node, or undefined if it is unknown. Asked for each connection. */
  readonly addressOf: (node: bigint) => string | undefined;
  readonly logger?: Logger;
}

/**
 * A `MultiRaft` node that reaches its peers over TCP and keeps its log on disk. Create it with
 * `startNode`.
 */
export class TcpNode<Machine extends StateMachine> extends MultiRaft<Machine> {
  /** The `host:port` that it listens on. */
  readonly address: string;
  readonly #release: () => Promise<void>;

  /** Use `startNode`. */
  constructor(options: MultiRaftOptions<Machine>, address: string, release: () => Promise<void>) {
    super(options);
    this.address = address;
    this.#release = release;
  }

  /** Stops the node like `MultiRaft.close`, and stops listening. Call it even after `onFailure`. */
  override close(): Promise<void>;
  override close(done: Done): void;
  override close(done?: Done): Promise<void> | void {
    const closed = super.close().then(this.#release);
    if (done === undefined) return closed;
    void closed.then(() => done(null));
  }
}

/**
 * Starts a node that talks plain TCP, without authentication: use it on a private network only.
 * Rejects if the address cannot be used, and for the reasons of `new MultiRaft`.
 */
export async function startNode<Machine extends StateMachine>(
  options: NodeOptions<Machine>,
): Promise<TcpNode<Machine>> {
  const listen = parse(options.listen);
  if (listen instanceof Error) throw listen;
  const network = new NodeNetwork();
  const system = systemPlatform();
  const transport = new SocketTransport({
    clock: system.clock,
    dial: (to, connected, failed) => {
      const address = parse(options.addressOf(to));
      if (address instanceof Error) failed(address);
      else network.connect(address, connected, failed);
    },
  });
  const listener = await new Promise<Listener | Error>((resolve) =>
    network.listen(listen, (socket) => transport.accept(socket), resolve),
  );
  const release = (): Promise<void> => {
    if (!(listener instanceof Error)) listener.close();
    return system.close();
  };
  try {
    if (listener instanceof Error) throw listener;
    const { address } = listener;
    const bound = address.kind === "tcp" ? joinHostPort(address.host, address.port) : address.path;
    const platform = options.logger === undefined ? system : { ...system, logger: options.logger };
    return new TcpNode({ ...options, platform, transport }, bound, release);
  } catch (error) {
    await release();
    throw error;
  }
}

function parse(text: string | undefined): SocketAddress | Error {
  const address = text === undefined ? null : addressOf(`http://${text}`);
  return address ?? new MultiRaftError("invalid", false, `"${text}" is not host:port`);
}
