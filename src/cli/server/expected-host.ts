// Keeps a member's folder from starting on another machine. A member that listens on a wildcard
// address would otherwise create its files there, and only its peers would notice.

import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { createServer } from "node:net";

async function isLocal(address: string): Promise<boolean> {
  const server = createServer().listen(0, address);
  try {
    await once(server, "listening");
    return true;
  } catch {
    return false;
  } finally {
    server.close();
  }
}

/** Why this machine is not `host`, a name or an IP address; null if it is. */
export async function wrongHostProblem(host: string): Promise<string | null> {
  const found = await lookup(host, { all: true }).catch(() => []);
  for (const { address } of found) if (await isLocal(address)) return null;
  const why = found.length === 0 ? "that name does not resolve" : "this machine is another one";
  return (
    `this configuration is for the host ${host}, but ${why}. Give each host its own folder. ` +
    "Behind NAT, delete expected-host from the file"
  );
}
