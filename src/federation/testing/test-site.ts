/** The replicated state of clusters without Raft, stores or a network, for unit tests. */
import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { utf8, utf8Text } from "../../base/testing/bytes.ts";
import * as etcd from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/federationpb.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import type { Context } from "../context.ts";
import { type Change, FederatedState } from "../state.ts";

/** The id of the first site, and of its cluster. */
export const EAST = 1;
/** The id of the second site, and of its cluster. */
export const WEST = 2;
/** The id of the third site, and of its cluster. */
export const NORTH = 3;
/** The lineage that `federation` begins. */
export const LINEAGE = 77;

/** The site with this id, by default with the name of its constant. */
export function siteOf(id: number, name = ["", "east", "west", "north"][id]!): pb.Site {
  return {
    id,
    name,
    urls: [`http://host${id}`],
    clusterId: BigInt(id),
    voters: ["a"],
    isForced: false,
  };
}

/** The data of a log entry. */
export function entryOf(request: etcd.InternalRaftRequest["request"]): Uint8Array {
  return etcd.encodeInternalRaftRequestToBytes({ ...etcd.createInternalRaftRequest(), request });
}

/** The data of a log entry that puts `key`. */
export function putOf(key: string): Uint8Array {
  return entryOf({ case: "put", value: { ...etcd.createPutRequest(), key: utf8(key) } });
}

/** The data of a control entry. */
export function controlOf(epoch: number, change: Change | undefined): Uint8Array {
  return entryOf({ case: "federation", value: pb.encodeControlToBytes({ epoch, change }) });
}

/** The change that makes `standby` synchronous; with "", none. */
export function mode(standby: string, dropAfterMs = 0): Change {
  const change = { case: "mode", value: { standby, dropAfterMs } } as const;
  return { case: "configure", value: { change, force: false } };
}

/** The change that sets the witness; without endpoints, it removes the witness. */
export function witness(endpoints: string[], force = false): Change {
  const change = { case: "witness", value: { endpoints, ttlSeconds: 8 } } as const;
  return { case: "configure", value: { change, force } };
}

function keyOf(data: Uint8Array): string {
  const { request } = etcd.decodeInternalRaftRequest(data, 0, data.length);
  return request?.case === "put" ? utf8Text(request.value.key) : "local";
}

/** One cluster. Each entry is committed and applied at once. */
export class TestSite {
  readonly site: pb.Site;
  readonly backend = openMemoryBackend();
  readonly log: Entry[] = [];
  /** The keys of the applied requests. */
  readonly applied: string[] = [];
  /** The other calls of the state to its host. */
  readonly events: string[] = [];
  state: FederatedState;
  term = 1;
  revision = 1;
  nowMs = 0;
  isLeader = true;
  hasQuorum = true;
  memberId = 0xan;
  /** The removed members, and those of them that a forced start has removed. */
  removed: bigint[] = [];
  leftBehind: bigint[] = [];

  constructor(id: number) {
    this.site = siteOf(id);
    this.state = this.#newState();
  }

  get shared(): pb.Shared {
    return this.state.shared!;
  }

  get stored(): pb.Stored {
    return this.state.stored!;
  }

  /** Commits the database, and reads the state from it again. */
  restart(): void {
    this.state.save();
    this.state = this.#newState();
    this.state.load();
  }

  /** Applies the last entry of the log, in steps. */
  applying(): Sliced<void> {
    const { index, term, data } = this.log.at(-1)!;
    return this.state.apply(index, term, data, (request) => this.#run(request));
  }

  append(data: Uint8Array): void {
    this.log.push({ type: EntryType.normal, index: this.log.length + 1, term: this.term, data });
    inOneGo(this.applying());
  }

  put(...keys: string[]): void {
    for (const key of keys) this.append(putOf(key));
  }

  control(change: Change, epoch = this.state.epoch?.number ?? 0): void {
    this.append(controlOf(epoch, change));
  }

  init(fields: Partial<pb.Init> = {}): void {
    this.control({ case: "init", value: { ...pb.createInit(), site: this.site, ...fields } });
  }

  /** Applies the report of a standby. */
  progress(site: number, sequence = this.shared.sequence): void {
    this.control({ case: "progress", value: { ...pb.createProgress(), site, sequence } });
  }

  step(fields: Partial<pb.Step>): void {
    const { generation } = this.shared;
    this.control({ case: "step", value: { ...pb.createStep(), generation, ...fields } });
  }

  end(successor: number): void {
    this.control({ case: "end", value: { successor } });
  }

  promote(fields: Partial<pb.Epoch> = {}): void {
    const number = this.state.epoch!.number + 1;
    const primary = this.site.id;
    const value = { ...pb.createEpoch(), id: 100 * number + primary, number, primary, ...fields };
    this.control({ case: "begin", value });
  }

  /** The position of the last entry. */
  get position() {
    return { clusterId: this.site.clusterId, index: this.log.length, term: this.term, checksum: 0 };
  }

  /** Copies the entries of `primary` after the cursor. */
  mirror({ log, position }: TestSite, after = this.stored.cursor): void {
    const entries = log.slice(after?.index);
    this.control({ case: "mirror", value: { after, position, entries, revision: 0 } });
  }

  /** As much of a context as the deciding parts use. Reads and proposals end at once. */
  context(more: Partial<Context> = {}, federationName = ""): Context {
    const isLeader = (): boolean => this.isLeader;
    const group = {
      leader: 1n,
      availability: { isCommitStalled: false, lasting: null },
      get isLeader() {
        return isLeader();
      },
    };
    return {
      platform: { random: { uint32: () => 5 }, logger: { log() {} } },
      config: {
        federation: { name: federationName },
        electionTimeoutMs: 1000,
        heartbeatIntervalMs: 100,
      },
      host: {
        group,
        memberId: this.memberId,
        membership: { removed: this.removed },
        forks: { isForceRemoved: (id: bigint) => this.leftBehind.includes(id) },
        storage: { backend: this.backend },
        store: { currentRevision: 1 },
      },
      state: this.state,
      timeoutMs: 7000,
      now: () => this.nowMs,
      propose: (change: Change, done?: (isApplied: boolean) => void) => {
        if (this.hasQuorum) this.control(change);
        done?.(this.hasQuorum);
        return true;
      },
      afterLocalRead: (done: (isCurrent: boolean) => void) => done(this.hasQuorum),
      ownSite: () => this.site,
      wake() {},
      ...more,
    } as Context;
  }

  *#run(data: Uint8Array): Sliced<void> {
    yield;
    this.applied.push(keyOf(data));
    this.revision += 1;
  }

  #newState(): FederatedState {
    return new FederatedState({
      backend: this.backend,
      clusterId: this.site.clusterId,
      revision: () => this.revision,
      hasData: () => this.revision > 1,
      bump: (amount) => {
        this.events.push("bump");
        this.revision += amount;
      },
      clearCheckpoints: () => this.events.push("leases restart"),
      applying: (data) => this.events.push(`applying ${keyOf(data)}`),
      refused: (data) => this.events.push(`refused ${keyOf(data)}`),
      progressed: ({ site }) => this.events.push(`progress of ${site}`),
      promised: () => this.events.push("promised"),
      intended: () => this.events.push("intended"),
      changed: () => this.events.push("changed"),
    });
  }
}

/** The primary `east` and two seeded standbys, at sequence number 2. */
export function federation() {
  const east = new TestSite(EAST);
  const west = new TestSite(WEST);
  const north = new TestSite(NORTH);
  east.init({ lineage: LINEAGE, epochId: 101 });
  for (const { site } of [west, north]) east.control({ case: "join", value: site });
  for (const standby of [west, north]) {
    standby.init();
    Object.assign(standby.stored, { shared: structuredClone(east.shared), cursor: east.position });
  }
  return { east, west, north };
}

/** The same with `west` as the active synchronous standby, at sequence number 3. */
export function synchronous(dropAfterMs = 0) {
  const { east, west, north } = federation();
  east.control(mode("west", dropAfterMs));
  east.progress(WEST);
  for (const standby of [west, north]) standby.mirror(east);
  return { east, west, north };
}
