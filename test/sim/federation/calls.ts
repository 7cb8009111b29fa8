/** Calls that wait for their outcome, for tests that go step by step. */
import assert from "node:assert/strict";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import type { Outcome } from "../sim-member.ts";
import { type Cluster, type FederationWorld, type Host, serves, statusOf } from "./world.ts";

type Decode<T> = (bytes: Uint8Array, start: number, end: number) => T;

export function putRequest(key: string, value: string, lease = 0n): Uint8Array {
  const keyBytes = Buffer.from(key);
  const valueBytes = Buffer.from(value);
  const request = { ...etcd.createPutRequest(), key: keyBytes, value: valueBytes, lease };
  return etcd.encodePutRequestToBytes(request);
}

export function getRequest(key: string, serializable = false): Uint8Array {
  const request = { ...etcd.createRangeRequest(), key: Buffer.from(key), serializable };
  return etcd.encodeRangeRequestToBytes(request);
}

export function modeRequest(standby: string, dropAfterMs = 0): Uint8Array {
  const change = { case: "mode", value: { standby, dropAfterMs } } as const;
  return pb.encodeConfigureRequestToBytes({ change, force: false });
}

export function witnessRequest(urls: readonly string[], ttlSeconds = 0, force = false): Uint8Array {
  const change = { case: "witness" as const, value: { endpoints: [...urls], ttlSeconds } };
  return pb.encodeConfigureRequestToBytes({ change, force });
}

/** The decoded response of a call that must have succeeded. */
export function decoded<T>(outcome: Outcome, decode: Decode<T>): T {
  assert.ok(outcome.ok, outcome.ok ? "" : outcome.text);
  return decode(outcome.message, 0, outcome.message.length);
}

/** The error text of a call that must have failed. */
export function errorOf(outcome: Outcome): string {
  assert.ok(!outcome.ok, "the call succeeded");
  return outcome.text;
}

export class Calls {
  /** Is sent with every call. */
  token: string | undefined;
  readonly #world: FederationWorld;

  constructor(world: FederationWorld) {
    this.#world = world;
  }

  call(host: Host, method: string, request: Uint8Array): Outcome {
    return this.#world.call(host, method, request, this.token);
  }

  federation(host: Host, method: string, request: Uint8Array): Outcome {
    return this.call(host, `skeinpb.Federation/${method}`, request);
  }

  /** Returns the revision. */
  put(host: Host, key: string, value: string, lease = 0n): number {
    const outcome = this.call(host, "Put", putRequest(key, value, lease));
    return decoded(outcome, etcd.decodePutResponse).header!.revision;
  }

  get(host: Host, key: string, serializable = false): string | undefined {
    const outcome = this.call(host, "Range", getRequest(key, serializable));
    const [kv] = decoded(outcome, etcd.decodeRangeResponse).kvs;
    return kv && Buffer.from(kv.value).toString();
  }

  grant(host: Host, ttl: number): etcd.LeaseGrantResponse {
    const request = etcd.encodeLeaseGrantRequestToBytes({ ttl, id: 0n });
    return decoded(this.call(host, "Lease/LeaseGrant", request), etcd.decodeLeaseGrantResponse);
  }

  /** Returns the TTL, or the error text. */
  renew({ member }: Host, id: bigint): number | string {
    const results: (number | string)[] = [];
    const callId = member!.open(
      "Lease/LeaseKeepAlive",
      (bytes) => results.push(etcd.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length).ttl),
      (outcome) => results.push(outcome.ok ? "" : outcome.text),
      new Map(this.token === undefined ? [] : [["token", this.token]]),
    );
    member!.send(callId, etcd.encodeLeaseKeepAliveRequestToBytes({ id }));
    this.#world.until("an answer to the renewal", () => results.length > 0);
    member!.cancel(callId);
    return results[0]!;
  }

  /** Watches all keys. The list gets `key=value@revision` for each event, or `compacted`. */
  watch({ member }: Host, startRevision: number): string[] {
    const events: string[] = [];
    const callId = member!.open("Watch/Watch", (bytes) => {
      const response = etcd.decodeWatchResponse(bytes, 0, bytes.length);
      if (response.compactRevision > 0) events.push("compacted");
      for (const { kv } of response.events) {
        const [key, value] = [kv!.key, kv!.value].map((part) => Buffer.from(part).toString());
        events.push(`${key}=${value}@${kv!.modRevision}`);
      }
    });
    member!.send(callId, watchRequest(startRevision));
    return events;
  }

  hash(host: Host): string {
    const outcome = this.call(host, "Maintenance/HashKV", new Uint8Array(0));
    const { hash, hashRevision, compactRevision } = decoded(outcome, etcd.decodeHashKVResponse);
    return `${hash} at ${hashRevision}, compacted at ${compactRevision}`;
  }

  promote(host: Host, request: Partial<pb.PromoteRequest> = {}): Outcome {
    const bytes = pb.encodePromoteRequestToBytes({ ...pb.createPromoteRequest(), ...request });
    return this.federation(host, "Promote", bytes);
  }

  switchover(host: Host, name = ""): Outcome {
    return this.federation(host, "Switchover", pb.encodeClusterNameToBytes({ name }));
  }

  /** Waits until the primary has its lease and the standbys know the witness. */
  useWitness(primary: Cluster, witness: Cluster, ttlSeconds = 0): void {
    const request = witnessRequest(witness.urls, ttlSeconds);
    decoded(this.federation(primary.hosts[0]!, "Configure", request), pb.decodeFederationStatus);
    const others = this.#world.clusters.filter((cluster) => cluster !== witness);
    const knows = (host: Host): boolean => statusOf(host)?.witness !== undefined;
    const isDone = (): boolean => others.every(({ hosts }) => hosts.every(knows));
    this.#world.until("the lease", () => isDone() && serves(primary, "PRIMARY"));
  }

  /** Waits until a fail-over to `standby` would lose nothing. */
  useSynchronous(primary: Cluster, standby: Cluster, dropAfterMs = 0): void {
    const [host] = primary.hosts;
    const outcome = this.federation(host!, "Configure", modeRequest(standby.name, dropAfterMs));
    decoded(outcome, pb.decodeFederationStatus);
    const isActive = (): boolean =>
      statusOf(host!)?.synchronousState === pb.SynchronousState.ACTIVE;
    this.#world.until("synchronous mode", isActive);
  }
}

/** A watch of all keys. */
export function watchRequest(startRevision: number): Uint8Array {
  const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), startRevision };
  const value = { ...etcd.createWatchCreateRequest(), ...all };
  return etcd.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
}
