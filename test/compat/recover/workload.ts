import type { Prng } from "../../../src/base/prng.ts";
import { Client, compare, EtcdError, ops } from "../../../src/client/index.ts";

/** The login of the administrator. A server without authentication accepts it too. */
export const ROOT_LOGIN = { username: "root", password: "secret" } as const;
const APP_LOGIN = { username: "app", password: "another" } as const;
const KINDS = ["pods", "configmaps", "secrets", "replicasets", "endpointslices"];
const NODES = 8;
const TIMEOUT_MS = 60_000;
/** No lease expires by itself while a record is made, or while a server starts on a cut. */
const LEASE_SECONDS = 3600;
const LEASES_MAX = 4;
/** With this many requests of 1 MB, both servers begin a second WAL segment. */
const SEGMENT_MEGABYTES = 68;

/**
 * Writes as Kubernetes does: guarded transactions, heartbeats, and events with leases. A few other
 * requests are there because they are hard to replay.
 */
export class Workload {
  readonly #prng: Prng;
  readonly #valueBytesMax: number;
  #endpoint: string;
  #objects: string[] = [];
  #modRevisions = new Map<string, number>();
  #leases: bigint[] = [];
  #guests: string[] = [];
  #root: Client;
  #app: Client;
  #revokedLease = 0n;
  #hasAuth = false;
  #hasAppRole = false;
  #names = 0;
  #nextCompaction = 0;

  constructor(endpoint: string, prng: Prng, valueBytesMax = Infinity) {
    this.#valueBytesMax = valueBytesMax;
    this.#endpoint = endpoint;
    this.#prng = prng;
    this.#root = new Client({ endpoints: [endpoint], timeoutMs: TIMEOUT_MS });
    this.#app = this.#root;
  }

  /** Creates the users, a lease and the first objects. */
  async begin(objects: number, hasAuth: boolean): Promise<void> {
    const { auth } = this.#root;
    for (const { username, password } of [ROOT_LOGIN, APP_LOGIN]) {
      await auth.userAdd(username, password);
      await auth.roleAdd(username);
    }
    await auth.userGrantRole("root", "root");
    await auth.roleGrantPermission("app", { type: "readwrite", key: "/app/", prefix: true });
    await this.#rotateLeases();
    await Promise.all(Array.from({ length: objects }, () => this.#create()));
    if (!hasAuth) return;
    await auth.enable();
    this.#hasAuth = true;
    this.connect(this.#endpoint);
  }

  /** Sends all further requests to this server. */
  connect(endpoint: string): void {
    this.close();
    this.#endpoint = endpoint;
    const options = { endpoints: [endpoint], timeoutMs: TIMEOUT_MS };
    this.#root = new Client(this.#hasAuth ? { ...options, auth: ROOT_LOGIN } : options);
    this.#app = this.#hasAuth ? new Client({ ...options, auth: APP_LOGIN }) : this.#root;
  }

  /** A workload that continues from this moment with other requests. Connect it first. */
  fork(): Workload {
    const copy = new Workload(this.#endpoint, this.#prng.fork(), this.#valueBytesMax);
    copy.#objects = [...this.#objects];
    copy.#modRevisions = new Map(this.#modRevisions);
    copy.#leases = [...this.#leases];
    copy.#guests = [...this.#guests];
    copy.#revokedLease = this.#revokedLease;
    copy.#hasAuth = this.#hasAuth;
    copy.#hasAppRole = this.#hasAppRole;
    copy.#names = this.#names;
    return copy;
  }

  /** Fills a WAL segment with transactions that change nothing. */
  async fillSegment(): Promise<void> {
    const success = [ops.put("filler", Buffer.alloc(1_000_000, "x"))];
    const never = [compare.version("filler", "=", 1)];
    for (let sent = 0; sent < SEGMENT_MEGABYTES; sent++) {
      await this.#root.kv.runTxn({ compare: never, success });
    }
  }

  /** Sends one request, or a few that belong together. */
  async step(): Promise<void> {
    const prng = this.#prng;
    const dice = prng.below(200);
    if (dice < 70) await this.heartbeat();
    else if (dice < 130) await this.#write(prng.pick(this.#objects), this.#object());
    else if (dice < 145 || this.#objects.length === 1) await this.#create();
    else if (dice < 160) await this.#delete();
    else if (dice < 180) await this.#event();
    else if (dice < 186) await this.#conflict();
    else if (dice < 194) await this.#putThatMayFail();
    else if (dice < 197) await this.#batch();
    else if (dice < 198) await this.#rotateLeases();
    else await this.#changeUsers();
  }

  /** Renews the Lease object of a node. */
  async heartbeat(): Promise<void> {
    const key = `/registry/leases/kube-node-lease/node-${this.#prng.below(NODES)}`;
    await this.#write(key, this.#value(450));
  }

  /** Compacts at the revision of the previous call, as an API server does. */
  async compact(): Promise<void> {
    const revision = this.#nextCompaction;
    this.#nextCompaction = await this.#write("compact_rev_key", Buffer.from(String(revision)));
    if (revision > 0) await this.#root.kv.compact(revision);
  }

  close(): void {
    this.#root.close();
    this.#app.close();
  }

  /** Puts or deletes a key if nobody else has changed it. Returns the revision. */
  async #write(key: string, value: Uint8Array | null, lease = 0n): Promise<number> {
    const { header } = await this.#root.kv.runTxn({
      compare: [compare.modRevision(key, "=", this.#modRevisions.get(key) ?? 0)],
      success: [value === null ? ops.delete(key) : ops.put(key, value, { lease })],
      failure: [ops.get(key)],
    });
    this.#modRevisions.set(key, header.revision);
    return header.revision;
  }

  async #create(): Promise<void> {
    const key = `/registry/${this.#prng.pick(KINDS)}/default/object-${this.#names++}`;
    this.#objects.push(key);
    await this.#write(key, this.#object());
  }

  async #delete(): Promise<void> {
    const [key] = this.#objects.splice(this.#prng.below(this.#objects.length), 1);
    await this.#write(key!, null);
  }

  async #event(): Promise<void> {
    const key = `/registry/events/default/event-${this.#names++}`;
    await this.#write(key, this.#value(600), this.#leases.at(-1));
  }

  /** Tries to create an object that exists. It would succeed on a store that has lost the key. */
  async #conflict(): Promise<void> {
    const key = this.#prng.pick(this.#objects);
    const success = [ops.put(key, this.#object())];
    await this.#root.kv.runTxn({ compare: [compare.modRevision(key, "=", 0)], success });
  }

  /** Always the same value. The leases and the roles decide whether the put succeeds. */
  async #putThatMayFail(): Promise<void> {
    const lease = this.#prng.pick([0n, 0n, this.#leases[0]!, this.#revokedLease]);
    try {
      await this.#app.kv.put("/app/state", "running", { lease });
    } catch (error) {
      const isRefusal = /permission denied|lease not found/.test(String(error));
      if (!(error instanceof EtcdError && isRefusal)) throw error;
    }
  }

  /** Changes several keys in one revision, which spans leaves. */
  async #batch(): Promise<void> {
    const length = this.#prng.between(2, 12);
    const success = Array.from({ length }, (_, at) => ops.put(`/batch/${at}`, this.#value(900)));
    if (this.#prng.chance(0.3)) await this.#root.kv.delete("/batch/", { prefix: true });
    else await this.#root.kv.runTxn({ success });
  }

  async #rotateLeases(): Promise<void> {
    const { id } = await this.#root.lease.grant(LEASE_SECONDS + this.#prng.below(100));
    if (this.#leases.push(id) <= LEASES_MAX) return;
    this.#revokedLease = this.#leases.shift()!;
    await this.#root.lease.revoke(this.#revokedLease);
  }

  async #changeUsers(): Promise<void> {
    const { auth } = this.#root;
    if (this.#prng.chance(0.5)) {
      if (this.#hasAppRole) await auth.userRevokeRole("app", "app");
      else await auth.userGrantRole("app", "app");
      this.#hasAppRole = !this.#hasAppRole;
    } else if (this.#guests.length > 0 && this.#prng.chance(0.4)) {
      await auth.userDelete(this.#guests.shift()!);
    } else {
      this.#guests.push(`guest-${this.#names++}`);
      await auth.userAdd(this.#guests.at(-1)!, "welcome");
    }
  }

  /** One object in twenty is longer than a page. */
  #object(): Uint8Array {
    const prng = this.#prng;
    return this.#value(prng.chance(0.05) ? prng.between(4000, 14_000) : prng.between(200, 1500));
  }

  #value(length: number): Uint8Array {
    const value = Buffer.alloc(Math.min(length, this.#valueBytesMax));
    this.#prng.fill(value);
    value.write("k8s\0");
    return value;
  }
}
