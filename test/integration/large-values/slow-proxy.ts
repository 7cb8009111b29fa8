import { once } from "node:events";
import net from "node:net";
import { pipeline } from "node:stream";

/** Where the connections of a proxy stop, and for how long. */
export interface Obstacle {
  readonly direction: "requests" | "replies";
  /** A connection stops after this many bytes, which is mostly inside a frame. */
  readonly afterBytes: number;
  /** Resolves with the bytes that may pass until the next stop. With 0 the connection is cut. */
  readonly wait: () => Promise<number>;
}

/** Runs `use` with the endpoint of a TCP proxy to `target`. While it waits, it reads nothing. */
export async function withSlowProxy(
  target: string,
  obstacle: Obstacle,
  use: (endpoint: string) => Promise<void>,
): Promise<void> {
  const sockets: net.Socket[] = [];
  const server = net.createServer({ noDelay: true }, (client) => {
    const member = net.connect(Number(target.split(":")[1]), "127.0.0.1").setNoDelay();
    sockets.push(client, member);
    const [from, to] = obstacle.direction === "requests" ? [client, member] : [member, client];
    const close = (): void => {
      client.destroy();
      member.destroy();
    };
    pipeline(from, (chunks: AsyncIterable<Buffer>) => delay(chunks, obstacle), to, close);
    to.on("error", close).pipe(from);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    await use(`127.0.0.1:${(server.address() as net.AddressInfo).port}`);
  } finally {
    server.close();
    for (const socket of sockets) socket.destroy();
  }
}

async function* delay(chunks: AsyncIterable<Buffer>, obstacle: Obstacle): AsyncGenerator<Buffer> {
  let allowed = obstacle.afterBytes;
  for await (let chunk of chunks) {
    while (chunk.length > allowed) {
      yield chunk.subarray(0, allowed);
      chunk = chunk.subarray(allowed);
      allowed = await obstacle.wait();
      if (allowed === 0) return;
    }
    allowed -= chunk.length;
    yield chunk;
  }
}
