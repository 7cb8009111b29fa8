import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { UsageError } from "../common/flags.ts";
import type { ClusterOptions } from "./options.ts";

/** Where clients look for a member unless they are told otherwise. */
export const DEFAULT_CLIENT_PORT = 2379;
/** The client ports of etcd's own example of a local cluster: 2379, 22379, 32379 … */
const DEFAULT_PORTS = [DEFAULT_CLIENT_PORT, 22_379, 32_379, 42_379, 52_379, 62_379, 12_379];
/** The ports of a standby cluster are this much higher. */
const STANDBY_PORT_OFFSET = 1000;
const FILE = "cluster.json";

/** The name and the ports of a member. */
export interface MemberPorts {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
  /** The cluster that the member belongs to began as the standby. */
  readonly isStandby?: boolean;
}

/**
 * Chooses ports for all members: those saved in `dir`, else each default port that is free,
 * and any free port in place of the others.
 * @throws UsageError if `dir` belongs to a cluster of another size, or with another scheme.
 */
export async function layOut(
  { size, standbySize, usesTls }: ClusterOptions,
  dir: string,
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
    const standbys = layout.filter(({ isStandby }) => isStandby).length;
    const members = layout.length - standbys;
    if (members === size && standbys === standbySize) return layout;
    const saved = standbys + standbySize === 0 ? members : `${members} with --standby ${standbys}`;
    throw new UsageError(`${dir} is of a cluster of ${saved}; use that size or another directory`);
  }
  const layout = await newLayout(size, standbySize);
  // Members know each other by their addresses, so these must stay the same.
  writeFileSync(file, JSON.stringify(layout.map((ports) => ({ ...ports, usesTls }))));
  return layout;
}

/** The client addresses of the primary cluster, or of the standby. */
export function endpointsOf(layout: readonly MemberPorts[], ofStandby: boolean): string[] {
  return layout
    .filter(({ isStandby = false }) => isStandby === ofStandby)
    .map(({ clientPort }) => `127.0.0.1:${clientPort}`);
}

/**
 * Returns a function that chooses a port: `wanted` if that is free, else any free one. It never
 * chooses a port twice, or one of `layout`.
 */
export function portChooser(layout: readonly MemberPorts[]): (wanted?: number) => Promise<number> {
  const chosen = new Set(layout.flatMap(({ clientPort, peerPort }) => [clientPort, peerPort]));
  return async (wanted = 0) => {
    let port = await listenAt(wanted);
    while (port === null || chosen.has(port)) port = await listenAt(0);
    chosen.add(port);
    return port;
  };
}

async function newLayout(size: number, standbySize: number): Promise<readonly MemberPorts[]> {
  const choose = portChooser([]);
  const layout: MemberPorts[] = [];
  for (const [at, port] of DEFAULT_PORTS.slice(0, size).entries()) {
    const clientPort = await choose(port);
    const peerPort = await choose(port + 1);
    layout.push({ name: `m${at + 1}`, clientPort, peerPort });
  }
  for (const [at, base] of DEFAULT_PORTS.slice(0, standbySize).entries()) {
    const port = base + STANDBY_PORT_OFFSET;
    const clientPort = await choose(port);
    const peerPort = await choose(port + 1);
    layout.push({ name: `s${at + 1}`, clientPort, peerPort, isStandby: true });
  }
  return layout;
}

/** Returns the port if it is free now, else null; for 0, any free port. */
async function listenAt(port: number): Promise<number | null> {
  const server = net.createServer().listen(port, "127.0.0.1");
  try {
    await once(server, "listening");
  } catch (error) {
    if (port === 0) throw error;
    return null;
  }
  const taken = (server.address() as net.AddressInfo).port;
  server.close();
  await once(server, "close");
  return taken;
}
