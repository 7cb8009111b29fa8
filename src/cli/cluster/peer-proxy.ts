import { once } from "node:events";
import net from "node:net";
import { Exit, ToolError } from "../../base/terminal/exit.ts";

/** Skein and etcd name their own peer URL in each request of Raft's transport. */
const CALLER = /^x-peerurls: [^ \r\n]+:(\d+)\r$/im;
/**
 * The connections to one member that a cut holds. Members dial again every few seconds, and a
 * paused socket does not report its end, so a long cut would use up the file descriptors.
 */
const HELD_CONNECTIONS_MAX = 64;

/** A connection between two members, which are identified by their advertised peer ports. */
interface Connection {
  readonly sockets: readonly net.Socket[];
  readonly to: number;
  /** Null until a request has named the member that dialled. */
  from: number | null;
}

/**
 * Relays the plain HTTP connections between members, so that Skein and etcd can be cut off in the
 * same way and without root. A cut holds the bytes back, as a network that drops packets does.
 * Closing the connections would flatter Skein, which then elects a leader at once.
 *
 * Requests outside Raft, such as for `/version`, do not name their caller. A member that is cut
 * off can still make them.
 */
export class PeerProxy {
  readonly #servers: net.Server[] = [];
  readonly #connections = new Set<Connection>();
  readonly #cutPorts = new Set<number | null>();

  /**
   * Relays a member's advertised `peerPort` to `listenPort`, where the member really listens.
   * @throws ToolError if `peerPort` is taken.
   */
  async listen(peerPort: number, listenPort: number): Promise<void> {
    const server = net.createServer((near) => {
      const far = net.connect(listenPort, "127.0.0.1");
      const connection: Connection = { sockets: [near, far], to: peerPort, from: null };
      this.#connections.add(connection);
      this.#dropOldest(peerPort);
      near.on("data", (bytes: Buffer) => {
        connection.from ??= Number(CALLER.exec(String(bytes))?.[1]) || null;
      });
      this.#forward(connection, near, far);
      this.#forward(connection, far, near);
    });
    this.#servers.push(server);
    try {
      await once(server.listen(peerPort, "127.0.0.1"), "listening");
    } catch (error) {
      throw new ToolError(Exit.error, `a peer port cannot be used: ${(error as Error).message}`);
    }
  }

  /** Cuts the member with this peer port off from all others, or reconnects it. */
  setCut(peerPort: number, isCut: boolean): void {
    if (isCut) {
      this.#cutPorts.add(peerPort);
      return;
    }
    this.#cutPorts.delete(peerPort);
    for (const { sockets } of this.#connections) for (const socket of sockets) socket.resume();
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const { sockets } of this.#connections) for (const socket of sockets) socket.destroy();
  }

  #isCut({ from, to }: Connection): boolean {
    return this.#cutPorts.has(from) || this.#cutPorts.has(to);
  }

  #dropOldest(peerPort: number): void {
    const held = [...this.#connections].filter((each) => each.to === peerPort && this.#isCut(each));
    if (held.length > HELD_CONNECTIONS_MAX) for (const socket of held[0]!.sockets) socket.destroy();
  }

  #forward(connection: Connection, source: net.Socket, sink: net.Socket): void {
    source.setNoDelay(true);
    source.on("data", (bytes: Buffer) => {
      if (this.#isCut(connection)) source.pause().unshift(bytes);
      else if (!sink.write(bytes)) source.pause();
    });
    sink.on("drain", () => source.resume());
    // A "close" event follows each error.
    source.on("error", () => {});
    source.on("close", () => {
      this.#connections.delete(connection);
      sink.destroySoon();
    });
  }
}
