/**
 * Gives each member a network namespace with two links: one to the clients and one to its peers.
 * No proxy is in between, so a dead member refuses connections, and a cut link stays silent.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { networkInterfaces } from "node:os";

/** The numbers of the three hosts. */
export const HOSTS = [1, 2, 3];

function run(command: string): string {
  const [file, ...args] = command.split(" ");
  return execFileSync(file!, args, { encoding: "utf8" });
}

/** The IP address at which clients reach `host`. */
export function clientIpOf(host: number): string {
  return `10.0.0.${host}`;
}

/** The IP address of the benchmark itself, which every host can reach. */
export const OWN_IP = clientIpOf(254);

/** The IP address at which the other members reach `host`. */
export function peerIpOf(host: number): string {
  return `10.1.0.${host}`;
}

function peerMacOf(host: number): string {
  return `02:00:00:00:01:0${host}`;
}

/** The start of a command that runs a program on `host`. The program keeps the process id. */
export function onHost(host: number): string[] {
  return ["nsenter", `--net=/run/netns/host${host}`];
}

/** Creates the hosts. The calling process must have network and mount namespaces of its own. */
export function createNetwork(): void {
  assert.deepEqual(Object.keys(networkInterfaces()), ["lo"], "start this with: npm run bench");
  run("mount -t tmpfs tmpfs /run");
  for (const bridge of ["clients", "peers"]) run(`ip link add name ${bridge} up type bridge`);
  run(`ip address add ${OWN_IP}/24 dev clients`);
  for (const host of HOSTS) {
    const ip = `${onHost(host).join(" ")} ip`;
    run(`ip netns add host${host}`);
    run(`${ip} link set dev lo up`);
    const addresses = { clients: clientIpOf(host), peers: peerIpOf(host) };
    for (const [bridge, address] of Object.entries(addresses)) {
      run(`ip link add name ${bridge}${host} type veth peer name ${bridge} netns host${host}`);
      run(`ip link set dev ${bridge}${host} master ${bridge} up`);
      run(`${ip} address add ${address}/24 dev ${bridge}`);
      run(`${ip} link set dev ${bridge} up`);
    }
    run(`${ip} link set dev peers address ${peerMacOf(host)}`);
    // Without permanent entries, unanswered ARP requests would report a cut as "no route to host".
    for (const other of HOSTS.filter((each) => each !== host)) {
      run(`${ip} neighbour add ${peerIpOf(other)} lladdr ${peerMacOf(other)} dev peers`);
    }
  }
}

/** Drops all packets between `host` and its peers. */
export function cutOff(host: number): void {
  run(`ip link set dev peers${host} nomaster`);
}

/** Ends the effect of `cutOff`. */
export function reconnect(host: number): void {
  run(`ip link set dev peers${host} master peers`);
}

/**
 * Drops or restores the Raft messages to `host`, while its own still arrive. A member receives them
 * on the connections that it has dialled, so the packets from its peers' port are dropped.
 */
export function setDeaf(host: number, isDeaf: boolean): void {
  const rule = `${isDeaf ? "add" : "del"} to ${peerIpOf(host)} ipproto tcp sport 2380 blackhole`;
  for (const other of HOSTS.filter((each) => each !== host)) {
    run(`${onHost(other).join(" ")} ip rule ${rule}`);
  }
}

/** Drops or restores all packets between two hosts. Each still reaches the third. */
export function setLinkBroken(hosts: readonly [number, number], isBroken: boolean): void {
  // A bridge forwards nothing between two isolated ports.
  for (const host of hosts)
    run(`bridge link set dev peers${host} isolated ${isBroken ? "on" : "off"}`);
}

/** Makes `host` drop this share of the packets from its peers, at random. It needs nftables. */
export function setPacketLoss(host: number, percent: number): void {
  const nft = `${onHost(host).join(" ")} nft`;
  run(`${nft} flush ruleset`);
  if (percent === 0) return;
  run(`${nft} add table ip loss`);
  run(`${nft} add chain ip loss input { type filter hook input priority 0 ; }`);
  run(`${nft} add rule ip loss input iifname peers numgen random mod 100 < ${percent} drop`);
}

/** The bytes that all members together have sent to each other so far, with packet headers. */
export function peerBytes(): number {
  type Link = { ifname: string; stats64: { rx: { bytes: number } } };
  const links = JSON.parse(run("ip -json -stats link show")) as Link[];
  const ports = links.filter(({ ifname }) => /^peers\d/u.test(ifname));
  return ports.reduce((sum, { stats64 }) => sum + stats64.rx.bytes, 0);
}

/** The number of open TCP connections from the benchmark's own host to `port` of `host`. */
export function connectionsTo(host: number, port: number): number {
  const filter = `state established dst ${clientIpOf(host)}:${port}`;
  return run(`ss --tcp --numeric --no-header ${filter}`).split("\n").length - 1;
}

/** Resets all TCP connections between `host` and its peers. */
export function resetPeerConnections(host: number): void {
  const filter = `state established src ${peerIpOf(host)}`;
  const closed = run(`${onHost(host).join(" ")} ss --kill --tcp --numeric --no-header ${filter}`);
  if (closed === "")
    throw new Error("no connection was reset: use a kernel with INET_DIAG_DESTROY");
}
