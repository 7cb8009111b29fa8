/**
 * The witness holds two keys per federation: a record that names the primary, and a key that
 * exists while the primary's lease does. Both change only by compare-and-swap.
 */
import { GrpcCode } from "../../client/errors.ts";
import { METHODS } from "../../client/transport/method.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { type Claim, createClaim, type Point, type Shared } from "../../proto/gen/federationpb.ts";
import { SynchronousState } from "../../proto/gen/skeinpb.ts";
import type { Context } from "../context.ts";
import { CallError, Remote } from "../remote.ts";
import { epochOf, pointOf } from "../history.ts";
import { type Roster, rosterOf } from "../shared.ts";

/**
 * The time limit of a call. It is short, so that a silent member of the witness costs the primary
 * only a part of its lease.
 */
const WITNESS_TIMEOUT_MS = 1500;
/**
 * The time limit of a call that writes. A primary keeps its lease at a witness whose disk is slow,
 * so its successor must be able to get one there.
 */
const WRITE_TIMEOUT_MS = 3000;

/** The record, stored as JSON. */
export interface WitnessRecord {
  readonly epoch: number;
  readonly primary: number;
  /** `Shared.generation`; 0 until the primary of this epoch has written the record. */
  readonly generation: number;
  /**
   * Which standby may take over by itself: any, the synchronous one with this id, or none.
   * `retired`: the primary no longer needs the lease, so its absence proves nothing.
   */
  readonly takeover: "any" | "none" | "retired" | number;
  /** True if the epoch began without the loss of a write. */
  readonly lossless: boolean;
  /** The history of the cluster that wrote the record. */
  readonly point: Point;
  /**
   * The standbys that may take over, and the duration of their promises. It is absent only while
   * `generation` is 0.
   */
  readonly roster?: Roster;
}

/** The record and the lease key, read at one revision. */
export interface WitnessState {
  readonly record: WitnessRecord | null;
  readonly modRevision: number;
  /** The primary's lease; 0n if it has none. */
  readonly lease: bigint;
}

/** A change of the record. It fails if the record has changed since `seen`. */
export interface WitnessChange {
  readonly seen: WitnessState;
  readonly record: WitnessRecord;
  /**
   * What happens to the primary's lease. `free`: the change requires that there is no lease. A
   * lease id: it requires the same, and installs that lease. `end`: it ends any lease.
   */
  readonly lease: "keep" | "free" | "end" | bigint;
}

type Done<T> = (result: T | CallError) => void;

/** The record that a primary with this state wants the witness to have. */
export function recordOf(shared: Shared): WitnessRecord {
  const { number: epoch, primary, lossless } = epochOf(shared);
  const { generation, state, waitsFor, mode, witnessRetiring } = shared;
  const isAsynchronous = state === SynchronousState.OFF && (mode?.standby ?? "") === "";
  const otherwise = isAsynchronous ? "any" : "none";
  const takeover = state === SynchronousState.ACTIVE ? waitsFor : otherwise;
  return {
    epoch,
    primary,
    generation,
    takeover: witnessRetiring ? "retired" : takeover,
    lossless,
    point: pointOf(shared),
    roster: rosterOf(shared),
  };
}

/**
 * True if the record was written after the last change of the roster in `shared`. Equal rosters
 * would prove less, because a write with a roster from in between could still be on its way.
 */
export function hasRosterOf(shared: Shared, { roster, point }: WitnessRecord): boolean {
  return roster !== undefined && point.sequence >= shared.rosterSequence;
}

/** What the witness remembers of a federation's history. */
export function claimOfWitness({ lineage }: Shared, { record }: WitnessState): Claim {
  const point = record?.point;
  return { ...createClaim(), lineage, name: "the witness", point };
}

/** The calls to the witness. After a failure the next call goes to another of its members. */
export class Witness {
  readonly #remote: Remote;
  readonly #recordKey: Uint8Array;
  readonly #leaseKey: Uint8Array;

  constructor({ platform, config }: Context, lineage: number, endpoints: readonly string[]) {
    this.#remote = new Remote(platform, config.federation.witnessCredentials, endpoints);
    const prefix = `/skein/federation/${lineage.toString(16)}`;
    this.#recordKey = new TextEncoder().encode(`${prefix}/record`);
    this.#leaseKey = new TextEncoder().encode(`${prefix}/lease`);
  }

  close(): void {
    this.#remote.close();
  }

  /** Reads the record and the lease key linearizably. */
  read(done: Done<WitnessState>): void {
    const success = [this.#recordKey, this.#leaseKey].map((key): pb.RequestOp => ({
      request: { case: "requestRange", value: { ...pb.createRangeRequest(), key } },
    }));
    this.#txn({ compare: [], success, failure: [] }, (result) => {
      if (result instanceof CallError) return done(result);
      const [stored, leased] = result.responses.map(({ response }) =>
        response?.case === "responseRange" ? response.value.kvs[0] : undefined,
      );
      const record = stored === undefined ? null : parseRecord(stored.value);
      if (record === undefined) return done(new CallError(GrpcCode.unknown, "a malformed record"));
      done({ record, modRevision: stored?.modRevision ?? 0, lease: leased?.lease ?? 0n });
    });
  }

  /** Changes the record by compare-and-swap. `done` gets false if a condition did not hold. */
  swap({ seen, record, lease }: WitnessChange, done: Done<boolean>): void {
    const compare = [unchanged(this.#recordKey, seen.modRevision)];
    const success = [put(this.#recordKey, JSON.stringify(record), 0n)];
    if (lease === "free" || typeof lease === "bigint") compare.push(unchanged(this.#leaseKey, 0));
    if (typeof lease === "bigint") success.push(put(this.#leaseKey, "", lease));
    if (lease === "end") {
      const value = { ...pb.createDeleteRangeRequest(), key: this.#leaseKey };
      success.push({ request: { case: "requestDeleteRange", value } });
    }
    this.#txn({ compare, success, failure: [] }, (result) =>
      done(result instanceof CallError ? result : result.succeeded),
    );
  }

  grant(lease: pb.LeaseGrantRequest, done: Done<pb.LeaseGrantResponse>): void {
    const request = pb.encodeLeaseGrantRequestToBytes(lease);
    this.#call(
      { path: METHODS.leaseGrant.path, isWrite: true },
      request,
      pb.decodeLeaseGrantResponse,
      done,
    );
  }

  /** Renews the primary's lease. The TTL in the response is 0 if the lease is gone. */
  renew(id: bigint, done: Done<pb.LeaseKeepAliveResponse>): void {
    const request = pb.encodeLeaseKeepAliveRequestToBytes({ id });
    this.#call(
      { path: METHODS.leaseKeepAlive.path, isWrite: false },
      request,
      pb.decodeLeaseKeepAliveResponse,
      done,
    );
  }

  #txn(txn: pb.TxnRequest, done: Done<pb.TxnResponse>): void {
    const isWrite = txn.compare.length > 0;
    this.#call(
      { path: METHODS.txn.path, isWrite },
      pb.encodeTxnRequestToBytes(txn),
      pb.decodeTxnResponse,
      done,
    );
  }

  #call<T>(
    { path, isWrite }: { readonly path: string; readonly isWrite: boolean },
    request: Uint8Array,
    decode: (bytes: Uint8Array, start: number, end: number) => T,
    done: Done<T>,
  ): void {
    const { url } = this.#remote;
    const timeoutMs = isWrite ? WRITE_TIMEOUT_MS : WITNESS_TIMEOUT_MS;
    this.#remote.call({ path, timeoutMs }, request, decode, (result) => {
      if (!(result instanceof CallError)) return done(result);
      if (this.#remote.url === url) this.#remote.rotate();
      done(new CallError(result.code, `witness ${url}: ${result.message}`));
    });
  }
}

/** A key that does not exist has the revision 0. */
function unchanged(key: Uint8Array, modRevision: number): pb.Compare {
  const targetUnion = { case: "modRevision", value: modRevision } as const;
  return { ...pb.createCompare(), key, target: pb.CompareCompareTarget.MOD, targetUnion };
}

function put(key: Uint8Array, text: string, lease: bigint): pb.RequestOp {
  const value = { ...pb.createPutRequest(), key, value: new TextEncoder().encode(text), lease };
  return { request: { case: "requestPut", value } };
}

function parseRecord(value: Uint8Array): WitnessRecord | undefined {
  try {
    const record = JSON.parse(new TextDecoder().decode(value)) as WitnessRecord;
    const { epoch, primary, generation, point } = record;
    const numbers = [epoch, primary, generation, point.epoch, point.index];
    // Without a roster, any standby could take over while its promise to the primary stands.
    if (record.roster === undefined && generation > 0) return undefined;
    if (record.roster !== undefined) {
      const { promiseMs, standbys } = record.roster;
      const lists = standbys.flatMap(({ urls, voters }) => [urls, voters]);
      if (!lists.every((list) => Array.isArray(list))) return undefined;
      numbers.push(promiseMs);
    }
    return numbers.every((number) => Number.isSafeInteger(number)) ? record : undefined;
  } catch {
    return undefined;
  }
}

/** Keeps one `Witness` for the endpoints in the shared record. */
export class CurrentWitness {
  readonly #context: Context;
  #witness: Witness | null = null;
  #key = "";

  constructor(context: Context) {
    this.#context = context;
  }

  /** The witness, or null if none is configured. Calls to a replaced witness are never answered. */
  get(): Witness | null {
    const { shared } = this.#context.state;
    const endpoints = shared?.witness?.endpoints;
    const key = endpoints?.join() ?? "";
    if (key === this.#key) return this.#witness;
    this.close();
    this.#key = key;
    this.#witness = endpoints ? new Witness(this.#context, shared!.lineage, endpoints) : null;
    return this.#witness;
  }

  close(): void {
    this.#witness?.close();
  }
}
