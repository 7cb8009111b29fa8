import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { UsageError } from "../common/flags.ts";

/** The client ports of etcd's own example of a local cluster: 2379, 22379, 32379 … */
const DEFAULT_PORTS = [2379, 22_379, 32_379, 42_379, 52_379, 62_379, 12_379];
const FILE = "cluster.json";

/** The name and the ports of a member. */
export interface MemberPorts {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
}

/**
 * Chooses ports for `count` members: those saved in `dir`, else the default ports if all are free,
 * else any free ports.
 * @throws UsageError if `dir` belongs to a cluster of another size, or with another scheme.
 */
export async function layOut(
  count: number,
  dir: string,
  usesTls: boolean,
): Promise<readonly MemberPorts[]> {
  const file = path.join(dir, FILE);
  if (existsSync(file)) {
    const layout = JSON.parse(readFileSync(file, "utf8")) as (MemberPorts & {
      usesTls?: boolean;
    })[];
    if ((layout[0]?.usesTls ?? false) !== usesTls) {
      const how = usesTls ? "without" : "with";
      throw new UsageError(`${dir} was created ${how} --tls; do the same or use another directory`);
    }
    if (layout.length === count) return layout;
    throw new UsageError(
      `${dir} is of a cluster of ${layout.length}; use that size or another directory`,
    );
  }
  const layout = (await defaultLayout(count)) ?? (await freeLayout(count));
  // Members know each other by their addresses, so these must stay the same.
  writeFileSync(file, JSON.stringify(layout.map((ports) => ({ ...ports, usesTls }))));
  return layout;
}

async function defaultLayout(count: number): Promise<readonly MemberPorts[] | null> {
  const layout = DEFAULT_PORTS.slice(0, count).map((port, at) => portsOf(at, port, port + 1));
  for (const { clientPort, peerPort } of layout) {
    for (const port of [clientPort, peerPort]) if ((await listenAt(port)) === null) return null;
  }
  return layout;
}

async function freeLayout(count: number): Promise<readonly MemberPorts[]> {
  const ports = new Set<number>();
  while (ports.size < 2 * count) ports.add((await listenAt(0))!);
  const all = [...ports];
  return Array.from({ length: count }, (_, at) => portsOf(at, all[2 * at]!, all[2 * at + 1]!));
}

function portsOf(at: number, clientPort: number, peerPort: number): MemberPorts {
  return { name: `m${at + 1}`, clientPort, peerPort };
}

/** Returns the port if it is free now, else null; for 0, any free port. */
async function listenAt(port: number): Promise<number | null> {
  const server = net.createServer().listen(port, "127.0.0.1");
  try {
    await once(server, "listening");
  } catch {
    return null;
  }
  const taken = (server.address() as net.AddressInfo).port;
  server.close();
  await once(server, "close");
  return taken;
}
