import { LocalMutexes } from "../../client/concurrency/local-mutex.ts";
import { type Op, ops, type ResponseHeader, type TxnResult } from "../../client/index.ts";
import type { Clock } from "../../platform/clock.ts";
import type { KeyRequest } from "./key-request.ts";
import {
  decodeNode,
  keyOf,
  parentOf,
  REMOVAL_KEY,
  type TreeEvent,
  type TreeNode,
} from "./layout.ts";
import { type Plan, planWrite } from "./plans.ts";
import { type Access, hasCode, type KnownDirectories, Snapshot } from "./snapshot.ts";

/** Estimated size of a node in a listing, without its path and value. */
const NODE_BYTES = 256;

/** The result of a GET. */
export interface Listing {
  readonly header: ResponseHeader;
  readonly node: TreeNode;
  /** The visible children, or all visible descendants, by the path of their directory. */
  readonly children: ReadonlyMap<string, TreeNode[]>;
}

/** The result of a write. */
export interface Written {
  readonly header: ResponseHeader;
  readonly event: TreeEvent;
}

/**
 * Reads and writes the tree with the rights of a caller. Any number of stores may share a cluster.
 * Methods reject with KeyError or EtcdError, and need a `signal` that ends their retries.
 */
export class Store {
  readonly #clock: Clock;
  readonly #mutexes = new LocalMutexes();
  readonly #directories: KnownDirectories = new Map();
  /** The highest revision that this store has reported. No later answer is older. */
  #revisionSeen = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records a revision that a caller is about to learn. */
  observe(revision: number): void {
    this.#revisionSeen = Math.max(this.#revisionSeen, revision);
  }

  /** `charge` gets the size of each listed node, and throws if there is no memory for it. */
  get(access: Access, request: KeyRequest, charge: (bytes: number) => void): Promise<Listing> {
    const isVisible = ({ path }: TreeNode): boolean => path[path.lastIndexOf("/") + 1] !== "_";
    const enters = (node: TreeNode): boolean => request.recursive && isVisible(node);
    return retrying(async () => {
      const snapshot = new Snapshot(access, request.quorum ? Infinity : this.#revisionSeen);
      const node = await snapshot.existing(request.path);
      const children = new Map<string, TreeNode[]>();
      for await (const each of node.isDirectory ? snapshot.descendants(node.path, enters) : []) {
        if (!isVisible(each)) continue;
        charge(NODE_BYTES + each.path.length + each.value.length);
        const parent = parentOf(each.path);
        if (children.has(parent)) children.get(parent)!.push(each);
        else children.set(parent, [each]);
      }
      this.observe(snapshot.header.revision);
      return { header: snapshot.header, node, children };
    });
  }

  /** Performs a PUT, POST or DELETE. It is linearizable, also when it fails. */
  async write(access: Access, request: KeyRequest): Promise<Written> {
    // Plain sets of an existing file do not conflict. Other writes of one path would make each
    // other retry, so they queue.
    if (request.action === "set" && !request.refresh) return this.#write(access, request);
    await this.#mutexes.acquire(request.path, access.options.signal!);
    try {
      return await this.#write(access, request);
    } finally {
      this.#mutexes.release(request.path);
    }
  }

  #write(access: Access, request: KeyRequest): Promise<Written> {
    const { ttl, action } = request;
    let revisionMin = Infinity;
    // An append must read its directory, to keep the names in order.
    const directories = request.method === "PUT" ? this.#directories : undefined;
    return retrying(async () => {
      const expiresMs = ttl === null ? null : Math.floor(this.#clock.wallMs()) + ttl * 1000;
      const snapshot = new Snapshot(access, revisionMin, directories);
      const plan = await planWrite(snapshot, request, expiresMs);
      const { header, succeeded, responses } = await commit(access, plan, action);
      this.observe(header.revision);
      // This revision was current during the request, so a retry needs no quorum read. That also
      // gives the loser of a conflict a head start over the winner's next request.
      revisionMin = header.revision;
      if (!succeeded) {
        directories?.delete(parentOf(plan.path));
        return null;
      }
      const before = responses[0]?.kind === "range" ? responses[0].result.kvs[0] : undefined;
      const index = header.revision;
      const node = plan.node && { createdIndex: index, ...plan.node, revision: index };
      const previous = before === undefined ? null : decodeNode(before);
      return { header, event: { action, index, path: plan.path, node, previous } };
    });
  }
}

/** Repeats `attempt` after a conflict, which it reports as null, and after a compaction. */
async function retrying<T>(attempt: () => Promise<T | null>): Promise<T> {
  for (;;) {
    try {
      const result = await attempt();
      if (result !== null) return result;
    } catch (error) {
      if (!hasCode(error, "Compacted")) throw error;
    }
  }
}

function commit({ client, options }: Access, plan: Plan, action: string): Promise<TxnResult> {
  const key = keyOf(plan.path);
  // A TTL schedules the deletion of the subtree, so it needs the right to that. The cluster checks
  // the rights to both branches, although this one never runs.
  const hasTtl = (plan.node?.expiresMs ?? null) !== null;
  const expiry = ops.delete(key, { prefix: plan.node?.isDirectory === true });
  const failure = hasTtl ? [ops.txn({ failure: [expiry] })] : [];
  // A write that was applied must not fail. The read of its previous value has been counted.
  const admitsResponse = (): boolean => true;
  const run = (success: Op[]): Promise<TxnResult> =>
    client.kv.runTxn({ compare: plan.guards, success, failure }, { ...options, admitsResponse });
  const success = [ops.get(key), ...plan.writes];
  return action === "compareAndDelete" ? removeAs(action, success, run) : run(success);
}

/**
 * Runs a removal, and tells watchers its action. If the user may not write the removal key, or the
 * database or the prefix is full, the removal still happens and watchers see a `delete`.
 */
export async function removeAs(
  action: string,
  writes: Op[],
  run: (writes: Op[]) => Promise<TxnResult>,
): Promise<TxnResult> {
  try {
    return await run([...writes, ops.put(REMOVAL_KEY, action)]);
  } catch (error) {
    if (!hasCode(error, "PermissionDenied", "NoSpace", "PrefixQuotaExceeded")) throw error;
    return run(writes);
  }
}
