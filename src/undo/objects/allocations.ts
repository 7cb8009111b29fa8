// Checks the addresses, ports and volumes of the objects that an undo restores. Kubernetes gives
// each of these allocations to only one object.

import { isInNetwork } from "../../base/ip.ts";
import type { ByteString } from "../../remote-store/store.ts";
import { caution, type Cluster, type Findings, obstacle } from "./cluster.ts";
import {
  CLAIMS,
  isActive,
  isSameObject,
  keyOf,
  type Reference,
  resourceFolder,
  SERVICES,
  type StoredObject,
  VOLUMES,
} from "./object.ts";

/** The resource of Nodes. */
const NODES = "minions";
const RECREATE = "Create it again with kubectl";

function addressesOf({ fields }: StoredObject): string[] {
  const { clusterIP = "", clusterIPs = [] } = fields?.spec ?? {};
  return [...new Set([clusterIP, ...clusterIPs])].filter((ip) => ip !== "" && ip !== "None");
}

function nodePortsOf({ fields }: StoredObject): number[] {
  const { ports = [], healthCheckNodePort } = fields?.spec ?? {};
  const numbers = [...ports.map(({ nodePort }) => nodePort), healthCheckNodePort];
  return numbers.filter(Boolean).map(Number);
}

/** Lists the allocations of a Node or Service, such as `address 10.96.0.7`. None may be shared. */
function allocationsOf(object: StoredObject): string[] {
  if (object.resource === NODES) {
    return (object.fields?.spec?.podCIDRs ?? []).map((range) => `range of Pod addresses ${range}`);
  }
  return [
    ...addressesOf(object).map((ip) => `address ${ip}`),
    ...nodePortsOf(object).map((port) => `node port ${port}`),
  ];
}

/** Maps each allocation to the keys of the objects that have it now, or will after the undo. */
function holdersIn(folder: ByteString, cluster: Cluster): Promise<Map<string, ByteString[]>> {
  return cluster.once(`holders ${folder}`, async () => {
    const holders = new Map<string, ByteString[]>();
    const add = (object: StoredObject): void => {
      for (const each of allocationsOf(object)) {
        holders.set(each, [...(holders.get(each) ?? []), object.kv.key]);
      }
    };
    for await (const object of cluster.now.list(folder)) add(object);
    // The planner only removes steps, so at worst the map has extra keys. The caller checks each.
    for (const [key, { past }] of cluster.steps) if (past && key.startsWith(folder)) add(past);
    return holders;
  });
}

async function* takenFindings(object: StoredObject, cluster: Cluster): Findings {
  const folder = resourceFolder(object);
  const holders = await holdersIn(folder, cluster);
  for (const allocation of allocationsOf(object)) {
    for (const key of holders.get(allocation) ?? []) {
      const holder = key === object.kv.key ? undefined : await cluster.get(key);
      if (holder === undefined || !allocationsOf(holder).includes(allocation)) continue;
      const name = `${object.resource === NODES ? "Node" : "Service"} ${key.slice(folder.length)}`;
      yield obstacle(`its ${allocation} is taken by the ${name}. ${RECREATE}`);
    }
  }
}

/**
 * Returns the networks that Services get their addresses from. Before Kubernetes 1.33, they are
 * stored below `ranges/` instead of `servicecidrs/`.
 */
function serviceNetworks(prefix: ByteString, cluster: Cluster): Promise<string[]> {
  return cluster.once(`networks ${prefix}`, async () => {
    const networks: string[] = [];
    for await (const { fields } of cluster.list(`${prefix}servicecidrs/`)) {
      networks.push(...(fields?.spec?.cidrs ?? []));
    }
    if (networks.length > 0) return networks;
    for (const name of ["serviceips", "secondaryserviceips"]) {
      networks.push((await cluster.get(`${prefix}ranges/${name}`))?.fields?.range ?? "");
    }
    return networks.filter(Boolean);
  });
}

async function* addressFindings(service: StoredObject, cluster: Cluster): Findings {
  const { prefix, namespace, name } = service;
  for (const ip of addressesOf(service)) {
    // An IPAddress is stored before its Service, and it is readable even if Services are encrypted.
    const parent = (await cluster.get(`${prefix}ipaddresses/${ip}`))?.fields?.spec?.parentRef;
    const parentKey = parent && keyOf(prefix, SERVICES, parent.namespace, parent.name);
    const isOwn = parent?.namespace === namespace && parent.name === name;
    if (parent && !isOwn && !cluster.steps.has(parentKey!)) {
      yield obstacle(`its address ${ip} is reserved for ${nameOf(parent)}. ${RECREATE}`);
    }
    const networks = await serviceNetworks(prefix, cluster);
    if (networks.length > 0 && !networks.some((network) => isInNetwork(ip, network))) {
      yield obstacle(`its address ${ip} is outside of ${networks.join(" and ")}. ${RECREATE}`);
    }
  }
}

async function* portFindings(service: StoredObject, cluster: Cluster): Findings {
  for (const port of nodePortsOf(service)) {
    const range = (await cluster.get(`${service.prefix}ranges/servicenodeports`))?.fields?.range;
    const [first = 0, last = Infinity] = range ? range.split("-").map(Number) : [];
    if (port < first || port > last) {
      yield obstacle(`its node port ${port} is outside of ${range}. ${RECREATE}`);
    }
    yield caution(
      "Kubernetes reserves restored node ports within three minutes. " +
        "Until then, create no other Service with a node port.",
    );
  }
}

function nameOf({ namespace, name }: Reference): string {
  return `${namespace}/${name}`;
}

function hasPolicyDelete({ fields }: StoredObject): boolean {
  return fields?.spec?.persistentVolumeReclaimPolicy === "Delete";
}

async function* claimFindings(claim: StoredObject, cluster: Cluster): Findings {
  const name = claim.fields?.spec?.volumeName;
  if (!name) {
    const bound = (await cluster.now.get(claim.kv.key))?.fields?.spec?.volumeName;
    if (bound && claim.fields) yield obstacle(`it would lose its volume ${bound}`);
    return;
  }
  const key = keyOf(claim.prefix, VOLUMES, "", name);
  const volume = await cluster.get(key);
  const loss = "A StatefulSet would make a new claim, with an empty volume";
  if (!isActive(volume)) {
    const remedy = `If its data still exists, first run skeinctl undo ${key}`;
    return yield obstacle(`its volume ${name} was deleted. ${loss}. ${remedy}`);
  }
  const claimRef = volume.fields?.spec?.claimRef;
  const isOwn = claimRef?.uid
    ? claimRef.uid === claim.fields.metadata?.uid
    : claimRef === undefined || nameOf(claimRef) === nameOf(claim);
  if (claimRef && !isOwn) {
    yield obstacle(`its volume ${name} now belongs to the claim ${nameOf(claimRef)}. ${loss}`);
  }
  if (hasPolicyDelete(volume) && cluster.steps.get(claim.kv.key)?.current === undefined) {
    yield caution(`the volume ${name} has the reclaim policy Delete, so its data may be gone.`);
  }
}

/** The claim that a volume is bound to, if that exists. */
async function boundClaim(volume: StoredObject | undefined, cluster: Cluster) {
  const claimRef = volume?.fields?.spec?.claimRef;
  if (!claimRef?.uid) return undefined;
  const claim = await cluster.get(keyOf(volume!.prefix, CLAIMS, claimRef.namespace, claimRef.name));
  return claim?.fields === null || claim?.fields.metadata?.uid === claimRef.uid ? claim : undefined;
}

async function* volumeFindings(volume: StoredObject, cluster: Cluster): Findings {
  const claim = await boundClaim(volume, cluster);
  const holder = await boundClaim(await cluster.now.get(volume.kv.key), cluster);
  if (holder !== undefined && (claim === undefined || !isSameObject(claim, holder))) {
    yield obstacle(`it now belongs to the claim ${nameOf(holder)}`);
  }
  const claimRef = volume.fields?.spec?.claimRef;
  if (claimRef?.uid && claim === undefined && hasPolicyDelete(volume)) {
    yield obstacle(
      `its claim ${nameOf(claimRef)} is gone, so Kubernetes would delete it with its data`,
    );
  }
}

/**
 * Checks the addresses, ports and volumes that `object` would have after the undo. Yields an
 * obstacle if one of them belongs to another object, is out of range, or no longer exists.
 */
export async function* allocationFindings(object: StoredObject, cluster: Cluster): Findings {
  const { resource, name, fields } = object;
  if (resource === CLAIMS) yield* claimFindings(object, cluster);
  if (resource === VOLUMES) yield* volumeFindings(object, cluster);
  if (resource === SERVICES || resource === NODES) yield* takenFindings(object, cluster);
  if (resource !== SERVICES) return;
  yield* addressFindings(object, cluster);
  yield* portFindings(object, cluster);
  if (fields?.spec?.type === "LoadBalancer") {
    yield caution(`the Service ${name} may get another external address.`);
  }
}
