// The checks that hold whatever operators do. Each write puts a new key, and none is deleted,
// so the keys of a member in the order of their revisions are its history.

import { newSpan } from "../../../src/base/span.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import type { Replica } from "../../../src/replica/replica.ts";
import { peerUrl } from "../cluster/world.ts";
import { type RepairCluster, replicaOf } from "./cluster.ts";
import type { RepairHost } from "./host.ts";
import type { Operator } from "./operator.ts";

/** An applied key is in the database after this time, which is several commit intervals. */
const LOOK_MS = 400;
const FIRST_REVISION = 2;

/** The keys of `replica` in the order of their revisions, without the first `skipped`. */
export function keysOf({ store }: Replica, skipped = 0): string[] {
  const out = newSpan();
  const restored = keysBeforeBump(store);
  const keys = restored.slice(skipped);
  const first =
    Math.max(FIRST_REVISION, store.compactRevision + 1) + Math.max(0, skipped - restored.length);
  for (let revision = first; revision <= store.currentRevision; revision += 1) {
    store.readChange(revision, 0, out);
    keys.push(Buffer.from(decodeKeyValue(out.bytes, out.start, out.end).key).toString());
  }
  return keys;
}

/** Only a restore compacts, and its bump leaves a billion revisions without a change. */
function keysBeforeBump(store: Replica["store"]): string[] {
  if (store.compactRevision < FIRST_REVISION) return [];
  const out = newSpan();
  const found: { readonly key: Uint8Array; readonly modRevision: number }[] = [];
  const cursor = store.newCursor();
  const all = newSpan(Uint8Array.of(0));
  for (cursor.open({ key: all, end: all }, store.compactRevision); cursor.next();) {
    store.readKeyValue(cursor, out);
    const { key, modRevision } = decodeKeyValue(out.bytes, out.start, out.end);
    found.push({ key: Buffer.from(key), modRevision });
  }
  return found.sort((a, b) => a.modRevision - b.modRevision).map(({ key }) => key.toString());
}

/** Watches a cluster, and adds what it finds to the cluster's `problems`. */
export class OperatorChecks {
  /** True once a member has run with less than it had acknowledged, which no peer could notice. */
  hasGoneBack = false;
  /** Set it while the network has faults: a starting member may then miss a peer. */
  mayMissPeers = false;
  readonly #cluster: RepairCluster;
  readonly #operator: Operator;
  /** For each key, the key of the revision before it. */
  readonly #previous = new Map<string, string | undefined>();
  readonly #seen = new WeakMap<Replica, string[]>();
  /** For each host, the replicas that knew at its last start that it had run. */
  readonly #remembering = new Map<RepairHost, readonly Replica[]>();

  constructor(cluster: RepairCluster, operator: Operator) {
    this.#cluster = cluster;
    this.#operator = operator;
    for (const host of cluster.machines) {
      host.mayStop = true;
      host.onStart = () => this.#remembering.set(host, this.#remember(host));
      host.onOpen = () => this.#opened(host);
      host.onRepair = () => {
        if (operator.volumeOf(host).mayRepair) return;
        cluster.problems.push(`${host.name} repairs itself, without damage and without --rejoin`);
      };
    }
    this.#look();
  }

  #remember({ name, id: lastId }: RepairHost): Replica[] {
    const replicas = this.#cluster.machines.flatMap((host) => replicaOf(host) ?? []);
    return replicas.filter(({ membership, group }) => {
      const known = membership.get(lastId);
      const hasRun = known?.peerUrls[0] === peerUrl(name) && known.clientUrls.length > 0;
      return hasRun && group.leader !== 0n;
    });
  }

  #opened(host: RepairHost): void {
    const { machines, problems } = this.#cluster;
    const volume = this.#operator.volumeOf(host);
    const { origin, mayRepair } = volume;
    const { start } = replicaOf(host)!;
    if (origin === "older" || (origin !== "used" && !mayRepair)) this.hasGoneBack = true;
    const running = machines.map(replicaOf);
    const isKnown = this.#remembering.get(host)!.some((peer) => {
      return running.includes(peer) && peer.membership.get(start.memberId)?.clientUrls.length === 1;
    });
    const isFirst = origin === "restored" || (origin === "empty" && start.isNew);
    // In a grown cluster, the flags of the early members do not name the later ones.
    const mayMissPeers = this.mayMissPeers || host.machine.cluster.length < machines.length;
    // A forced start is the operator's command to go on without asking the peers.
    if (isFirst && isKnown && !mayMissPeers && host.flags.forceNewCluster !== true) {
      problems.push(`${host.name} runs on a directory that is ${origin}, although a peer knows it`);
    }
    volume.origin = "used";
    // A torn tail is damage.
    volume.mayRepair ||= start.repaired;
    const databases = [...host.setAside.keys()].filter((path) => path.endsWith("/db")).length;
    // The database that was set aside keeps these keys.
    if (databases > volume.databasesAside) volume.keys = [];
    volume.databasesAside = databases;
  }

  #look(): void {
    for (const host of this.#cluster.machines) {
      const replica = replicaOf(host);
      if (replica !== null) this.#checkKeys(host, replica);
    }
    this.#cluster.clock.startTimer(LOOK_MS, () => this.#look());
  }

  #checkKeys(host: RepairHost, replica: Replica): void {
    const { problems } = this.#cluster;
    const kept = this.#operator.volumeOf(host).keys;
    const seen = this.#seen.get(replica) ?? [];
    this.#seen.set(replica, seen);
    kept.push(...seen.slice(kept.length));
    for (const key of keysOf(replica, seen.length)) {
      const old = kept[seen.length] ?? key;
      if (old !== key) problems.push(`${host.name} has lost ${old}, and keeps no copy`);
      if (!this.#previous.has(key)) this.#previous.set(key, seen.at(-1));
      if (this.#previous.get(key) !== seen.at(-1)) {
        problems.push(`${host.name} has mixed two histories: ${key} follows ${seen.at(-1)}`);
      }
      seen.push(key);
    }
  }
}
