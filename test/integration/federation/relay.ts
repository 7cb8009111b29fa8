import { once } from "node:events";
import net from "node:net";

/** A TCP relay. It stands for a link between regions, or for a load balancer. */
export class Relay {
  readonly #server = net.createServer((socket) => this.#accept(socket));
  readonly #sockets = new Set<net.Socket>();
  #target: string | null = null;
  #delayMs = 0;
  #isFrozen = false;

  /**
   * Starts a relay that refuses connections until `route` is called. With `delayMs` it holds all
   * bytes for that time, and applies no backpressure. It listens on the address `ip`.
   */
  static async start(delayMs = 0, ip = "127.0.0.1"): Promise<Relay> {
    const relay = new Relay();
    relay.#delayMs = delayMs;
    await once(relay.#server.listen(0, ip), "listening");
    return relay;
  }

  /** As `host:port`. */
  get endpoint(): string {
    const { address, port } = this.#server.address() as net.AddressInfo;
    return `${address}:${port}`;
  }

  /** Ends all connections. New ones go to `target`, a `host:port`; null refuses them. */
  route(target: string | null): void {
    this.#target = target;
    this.#isFrozen = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Until the next `route`, connections stay open and carry nothing, as with a frozen process. */
  freeze(): void {
    this.#isFrozen = true;
    for (const socket of this.#sockets) socket.unpipe().pause();
  }

  close(): void {
    this.route(null);
    this.#server.close();
  }

  #accept(near: net.Socket): void {
    if (this.#target === null) return void near.destroy();
    const [host, port] = this.#target.split(":");
    const far = net.connect(Number(port), host);
    this.#forward(near, far);
    this.#forward(far, near);
    if (this.#isFrozen) this.freeze();
  }

  #forward(from: net.Socket, to: net.Socket): void {
    this.#sockets.add(from);
    from.setNoDelay(true);
    if (this.#delayMs === 0) from.pipe(to);
    else from.on("data", (bytes) => setTimeout(() => to.write(bytes), this.#delayMs));
    // A reset is followed by "close".
    from.on("error", () => {});
    from.on("close", () => {
      this.#sockets.delete(from);
      if (this.#delayMs === 0) to.destroy();
      // The end of a connection must not overtake its last bytes.
      else setTimeout(() => to.destroySoon(), this.#delayMs);
    });
  }
}
