/** Starts clusters of several members on this machine, as targets for the load generator. */
import { Client } from "../../src/client/index.ts";
import { freePorts } from "../../test/integration/server-process.ts";
import { waitFor } from "../../test/until.ts";
import { spawnMember, untilHealthy } from "../servers.ts";
import type { Server, StartOptions, Target } from "../servers.ts";

/**
 * Sorts the addresses so that the leader's comes first. A load with a single connection then goes
 * to the leader, for Skein and etcd alike.
 */
async function leaderFirst(
  addresses: readonly string[],
  { tls }: StartOptions,
): Promise<readonly string[]> {
  const found = await Promise.all(
    addresses.map(async (address) => {
      const client = new Client({ endpoints: [address], ...tls?.clientOptions });
      try {
        const { leader, header } = await client.maintenance.status();
        return { address, rank: leader === header.memberId ? 0 : 1 };
      } finally {
        client.close();
      }
    }),
  );
  return found.toSorted((a, b) => a.rank - b.rank).map(({ address }) => address);
}

/** The name of a member and the addresses it listens on. */
interface Place {
  readonly member: string;
  readonly address: string;
  readonly peer: string;
}

/** A running cluster that load can be sent to. The leader has the first address and process id. */
export interface ClusterTarget extends Target {
  /** Value of `--initial-cluster` that its members were started with. */
  readonly cluster: string;
  /** Its first members, in the order of `cluster`. */
  readonly members: readonly Omit<Server, "address">[];
}

function schemeOf({ tls }: StartOptions): string {
  return tls === undefined ? "http" : "https";
}

async function newPlace(member: string, scheme = "http"): Promise<Place> {
  const [client, peer] = await freePorts(2);
  return { member, address: `127.0.0.1:${client}`, peer: `${scheme}://127.0.0.1:${peer}` };
}

/**
 * Adds a new member with an empty directory to the cluster and starts its process. Does not wait
 * until it answers.
 */
export async function addMember(
  options: StartOptions,
  { address, cluster }: ClusterTarget,
): Promise<Server> {
  const place = await newPlace("newcomer");
  const client = new Client({ endpoints: [`http://${address.split(",")[0]}`] });
  try {
    await client.cluster.memberAdd([place.peer]);
  } finally {
    client.close();
  }
  const urls = { member: place.member, client: `http://${place.address}`, peer: place.peer };
  const all = `${cluster},${place.member}=${place.peer}`;
  return {
    ...spawnMember(options, { ...urls, cluster: all, joins: true }),
    address: place.address,
  };
}

/** Adds a learner and starts its process. Returns the larger cluster, in which it comes last. */
export async function addLearner(
  options: StartOptions,
  target: ClusterTarget,
): Promise<ClusterTarget> {
  const scheme = schemeOf(options);
  const { member, address, peer } = await newPlace(`m${target.members.length + 1}`, scheme);
  const endpoints = [target.address.split(",")[0]!];
  using leader = new Client({ endpoints, ...options.tls?.clientOptions });
  // A cluster refuses a new member until its members have been connected for some seconds.
  await waitFor("the addition", () => leader.cluster.memberAdd([peer], { isLearner: true }));
  const cluster = `${target.cluster},${member}=${peer}`;
  const urls = { member, client: `${scheme}://${address}`, peer, cluster, joins: true };
  const learner = spawnMember(options, urls);
  return {
    name: target.name,
    cluster,
    members: [...target.members, learner],
    address: `${target.address},${address}`,
    pids: [...target.pids, learner.pid],
    alive: () => target.alive() && learner.alive(),
    stop: async () => {
      await Promise.all([target.stop(), learner.stop()]);
    },
  };
}

/** Removes a follower from the cluster, deletes its data, and returns the rest of the cluster. */
export async function removeFollower(target: ClusterTarget): Promise<ClusterTarget> {
  const addresses = target.address.split(",");
  using leader = new Client({ endpoints: [addresses[0]!] });
  using follower = new Client({ endpoints: [addresses.at(-1)!] });
  const { header } = await follower.maintenance.status();
  const at = target.members.findIndex(({ pid }) => pid === target.pids.at(-1));
  await target.members[at]!.stop();
  await leader.cluster.memberRemove(header.memberId);
  const members = target.members.toSpliced(at, 1);
  return {
    name: target.name,
    cluster: target.cluster.split(",").toSpliced(at, 1).join(),
    members,
    address: addresses.slice(0, -1).join(),
    pids: target.pids.slice(0, -1),
    alive: () => members.every((member) => member.alive()),
    stop: target.stop,
  };
}

/**
 * Starts a cluster of `size` members with empty directories and waits until each of them answers.
 */
export async function startCluster(options: StartOptions, size: number): Promise<ClusterTarget> {
  const scheme = schemeOf(options);
  const places = await Promise.all(
    Array.from({ length: size }, (_, at) => newPlace(`m${at + 1}`, scheme)),
  );
  const cluster = places.map(({ member, peer }) => `${member}=${peer}`).join();
  const members = places.map(({ member, address, peer }) =>
    spawnMember(options, { member, client: `${scheme}://${address}`, peer, cluster }),
  );
  for (const { address } of places) await untilHealthy(address, members, options.tls);
  const addresses = await leaderFirst(
    places.map(({ address }) => address),
    options,
  );
  return {
    name: options.name,
    cluster,
    members,
    address: addresses.join(),
    pids: addresses.map(
      (each) => members[places.findIndex(({ address }) => address === each)]!.pid,
    ),
    alive: () => members.every((member) => member.alive()),
    stop: async () => {
      await Promise.all(members.map((member) => member.stop()));
    },
  };
}
