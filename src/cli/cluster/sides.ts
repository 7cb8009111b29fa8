// Creates the members of Skein and of etcd. One function gives both their flags and their proxy.
import { spawnSync } from "node:child_process";
import { appendFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { Side } from "./controls.ts";
import type { Reaper } from "./reaper.ts";
import { endpointsOf, layOut, type MemberPorts, portChooser } from "./layout.ts";
import { LocalMember } from "./local-member.ts";
import type { ClusterOptions } from "./options.ts";
import type { PeerProxy } from "./peer-proxy.ts";
import type { Security } from "./security.ts";
import { hasColour } from "./terminal.ts";

const SERVER = path.join(import.meta.dirname, "../../../scripts/start-local-member.cjs");
/** Colours for the members' names in the log: cyan, yellow, green, magenta, blue, red, white. */
const COLOURS = [36, 33, 32, 35, 34, 31, 37];

/** One run of the cluster. */
export interface Run {
  readonly options: ClusterOptions;
  readonly dir: string;
  readonly security: Security;
  readonly reaper: Reaper;
  /** Null if the members reach each other directly. */
  readonly proxy: PeerProxy | null;
}

/** Returns the version of the etcd on the PATH. @throws ToolError if there is none. */
export function findEtcd(): string {
  const { error, stdout, stderr } = spawnSync("etcd", ["--version"], { encoding: "utf8" });
  if (error !== undefined) {
    const remedy = 'Install it, such as with "apt install etcd-server" or "brew install etcd".';
    throw new ToolError(Exit.error, `--compare needs the program etcd on the PATH.\n${remedy}`);
  }
  // Text: the output was decoded as UTF-8.
  const version = /^etcd Version: (\S+)/m.exec(stdout)?.[1];
  if (version !== undefined) return version;
  throw new ToolError(Exit.error, `"etcd --version" names no version of etcd:\n${stdout}${stderr}`);
}

/** The file that gets the log of the member `name`. */
export function logPath({ dir }: Run, name: string): string {
  return path.join(dir, `${name}.log`);
}

/** Skein's members, and etcd's if `etcdVersion` is given. None of them runs yet. */
export async function newSides(run: Run, etcdVersion: string | null): Promise<Side<LocalMember>[]> {
  const layout = await layOut(run.options, run.dir);
  const choosePort = portChooser(layout);
  const skein = [process.execPath, SERVER, "--log-format=console"];
  const ours = { title: "Skein", members: await newMembers(run, skein, layout, choosePort) };
  if (etcdVersion === null) return [ours];
  const etcdLayout: MemberPorts[] = [];
  for (let at = 1; at <= layout.length; at++)
    etcdLayout.push({
      name: `e${at}`,
      clientPort: await choosePort(),
      peerPort: await choosePort(),
    });
  const members = await newMembers(run, ["etcd"], etcdLayout, choosePort);
  return [ours, { title: `etcd ${etcdVersion}`, members }];
}

async function newMembers(
  run: Run,
  program: readonly string[],
  layout: readonly MemberPorts[],
  choosePort: () => Promise<number>,
): Promise<LocalMember[]> {
  const { options, dir, security, reaper, proxy } = run;
  const url = (port: number): string => `${security.scheme}://127.0.0.1:${port}`;
  const members: LocalMember[] = [];
  for (const [at, ports] of layout.entries()) {
    const { name, clientPort, peerPort } = ports;
    const listenPort = proxy === null ? peerPort : await choosePort();
    await proxy?.listen(peerPort, listenPort);
    const peers = layout.filter(({ isStandby }) => isStandby === ports.isStandby);
    const command = [
      ...program,
      `--name=${name}`,
      `--data-dir=${path.join(dir, name)}`,
      `--listen-client-urls=${url(clientPort)}`,
      `--advertise-client-urls=${url(clientPort)}`,
      `--listen-peer-urls=${url(listenPort)}`,
      `--initial-advertise-peer-urls=${url(peerPort)}`,
      `--initial-cluster=${peers.map((peer) => `${peer.name}=${url(peer.peerPort)}`).join(",")}`,
      ...security.serverFlags,
    ];
    if (options.standbySize > 0) command.push(...federationFlags(ports, layout, security));
    if (options.shards > 0) command.push(`--shards=${options.shards}`);
    const label = hasColour() ? `\u001B[${COLOURS[at]}m${name}\u001B[0m` : name;
    writeFileSync(logPath(run, name), "");
    const onLine = (line: string): void => {
      appendFileSync(logPath(run, name), `${line}\n`);
      if (options.printsLogs) process.stdout.write(`${label} ${line}\n`);
    };
    members.push(new LocalMember({ ports, command, reaper, proxy, onLine }));
  }
  return members;
}

function federationFlags(
  own: MemberPorts,
  layout: readonly MemberPorts[],
  security: Security,
): string[] {
  const urls = endpointsOf(layout, false).map((endpoint) => `${security.scheme}://${endpoint}`);
  const role = own.isStandby
    ? ["--federation-name=west", `--standby-of=${urls.join(",")}`]
    : ["--federation-name=east"];
  return [...role, ...security.federationFlags];
}
