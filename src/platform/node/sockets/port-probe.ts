import { createServer } from "node:net";

/** True if another process listens on this local address. It binds the port, and dials nobody. */
export function isPortTaken(host: string, port: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const server = createServer((socket) => socket.destroy());
  server.on("error", (error: NodeJS.ErrnoException) => resolve(error.code === "EADDRINUSE"));
  // For a member, `localhost` always means this address.
  const address = host === "localhost" ? "127.0.0.1" : host;
  server.listen(port, address, () => server.close(() => resolve(false)));
  return promise;
}
