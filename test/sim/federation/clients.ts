/** Writers, readers, holders of leases and watchers, which move between all clusters. */
import type { Prng } from "../../../src/base/prng.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { Lessor } from "../../../src/state/lease/lessor.ts";
import type { Tally } from "../seeds/tally.ts";
import { Violation } from "../seeds/violation.ts";
import type { Outcome } from "../sim-member.ts";
import { decoded, putRequest, watchRequest } from "./calls.ts";
import { type Answer, type HistoryChecker, type Keys, nameOf, textOf } from "./history-checker.ts";
import { type FederationWorld, type Host, stateOf } from "./world.ts";

const WORKERS = 4;
const HOLDERS = 3;
const WATCHERS = 2;
const KEYS = 3;
const TTL_S = 4;
/** Clocks differ by up to 8 % from the world's. */
const TRUSTED_MS = 0.9 * 1000 * TTL_S;
/** A client goes on to its next call after this time, and still accepts a late answer. */
const PATIENCE_MS = 1200;
const ALL = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

export interface ClientsOptions {
  readonly world: FederationWorld;
  readonly prng: Prng;
  readonly checker: HistoryChecker;
  readonly tally: Tally;
  /** The hosts that clients may use now. */
  readonly hosts: () => readonly Host[];
}

/**
 * Makes a lessor answer a renewal with its epoch instead of the TTL. The member that relays the
 * answer may be in an earlier or a later epoch, so its own proves nothing.
 */
export function signRenewals(lessor: Lessor, epoch: () => number): void {
  const renew = lessor.renew.bind(lessor);
  lessor.renew = (high, low, nowMs) => {
    const ttl = renew(high, low, nowMs);
    return ttl > 0 ? epoch() : ttl;
  };
}

export class Clients {
  readonly #options: ClientsOptions;
  #count = 0;
  #isStopped = false;

  constructor(options: ClientsOptions) {
    this.#options = options;
  }

  start(): void {
    for (let at = 0; at < WORKERS; at += 1) this.#work();
    for (let at = 0; at < HOLDERS; at += 1) this.#hold();
    for (let at = 0; at < WATCHERS; at += 1) this.#list();
  }

  stop(): void {
    this.#isStopped = true;
  }

  #after(delayMs: number, run: () => void): void {
    this.#options.world.clock.startTimer(delayMs, () => this.#isStopped || run());
  }

  #pick(): Host | undefined {
    const hosts = this.#options
      .hosts()
      .filter(({ member, isStalled }) => member !== null && !isStalled);
    return hosts.length === 0 ? undefined : hosts[this.#options.prng.below(hosts.length)];
  }

  /** Returns a function that records the success of a call that begins now. */
  #begin(host: Host, kind: Answer["kind"]): (revision: number, epoch?: number) => void {
    const { world, checker, tally } = this.#options;
    const callMs = world.clock.monotonicMs();
    return (revision, epoch = stateOf(host)!.epoch!.number) => {
      const { isPrimary } = stateOf(host)!;
      const times = { callMs, returnMs: world.clock.monotonicMs() };
      checker.answers.push({ kind, host: host.name, ...times, epoch, revision });
      tally.count(isPrimary ? kind : `${kind} at a standby`);
    };
  }

  /** Calls `next` once: with the outcome, or with null when the client loses its patience. */
  #call(
    host: Host,
    [method, request]: readonly [string, Uint8Array],
    check: (outcome: Outcome) => void,
    next: (outcome: Outcome | null) => void,
  ): void {
    let isOver = false;
    const finish = (outcome: Outcome | null): void => {
      if (!isOver) this.#after(0, () => next(outcome));
      isOver = true;
    };
    this.#after(PATIENCE_MS, () => finish(null));
    host.member!.call(method, request, (outcome) => {
      if (outcome.ok) check(outcome);
      finish(outcome);
    });
  }

  #work(): void {
    const { prng } = this.#options;
    const next = (): void => this.#after(prng.between(5, 250), () => this.#work());
    const host = this.#pick();
    if (host === undefined) return next();
    if (prng.chance(0.45)) return this.#read(host, prng.chance(0.25), next);
    const value = `v${this.#count++}`;
    const padded = value.padEnd(prng.chance(0.2) ? 4000 : 0);
    const keys = prng.chance(0.3) ? ["left", "right"] : [`k${prng.below(KEYS)}`];
    const success = keys.map((key): pb.RequestOp => {
      const put = { ...pb.createPutRequest(), key: Buffer.from(key), value: Buffer.from(padded) };
      return { request: { case: "requestPut", value: put } };
    });
    const txn = pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
    const record = this.#begin(host, "write");
    const check = (outcome: Outcome): void => {
      const decode = keys.length > 1 ? pb.decodeTxnResponse : pb.decodePutResponse;
      const { revision } = decoded<{ header: pb.ResponseHeader | undefined }>(
        outcome,
        decode,
      ).header!;
      const found = this.#options.checker.at(revision).get(keys[0]!);
      if (found !== `${value}@${revision}`)
        throw new Violation("answer", `${value} is not at ${revision}`);
      record(revision);
    };
    this.#call(
      host,
      keys.length > 1 ? ["Txn", txn] : ["Put", putRequest(keys[0]!, padded)],
      check,
      next,
    );
  }

  #read(host: Host, serializable: boolean, next: (keys?: Keys, revision?: number) => void): void {
    const request = pb.encodeRangeRequestToBytes({
      ...pb.createRangeRequest(),
      ...ALL,
      serializable,
    });
    const record = this.#begin(host, "read");
    let result: [Keys, number] | [] = [];
    const check = (outcome: Outcome): void => {
      const { header, kvs } = decoded(outcome, pb.decodeRangeResponse);
      const keys = new Map(
        kvs.map((kv) => [nameOf(kv.key), `${nameOf(kv.value)}@${kv.modRevision}`]),
      );
      this.#compare(`a read at ${host.name}`, keys, header!.revision);
      if (!serializable) record(header!.revision);
      result = [keys, header!.revision];
    };
    this.#call(host, ["Range", request], check, () => next(result[0], result[1]));
  }

  #compare(what: string, keys: Keys, revision: number): void {
    const [found, wanted] = [keys, this.#options.checker.at(revision)].map(textOf);
    if (found !== wanted)
      throw new Violation("answer", `${what} has\n${found}\nat ${revision}, not\n${wanted}`);
  }

  /** Takes a lease with a key, and renews it for a while. */
  #hold(): void {
    const { prng } = this.#options;
    const again = (): void => this.#after(prng.between(50, 500), () => this.#hold());
    const host = this.#pick();
    if (host === undefined) return again();
    const id = BigInt(1 + this.#count++);
    const grant = pb.encodeLeaseGrantRequestToBytes({ id, ttl: TTL_S });
    const attach = (granted: Outcome | null): void => {
      const other = this.#pick();
      if (granted?.ok !== true || other === undefined) return again();
      const renew = (put: Outcome | null): void =>
        put?.ok === true ? this.#renew(id, prng.between(3, 40)) : again();
      this.#call(other, ["Put", putRequest(`lease${id}`, "held", id)], () => {}, renew);
    };
    this.#call(host, ["Lease/LeaseGrant", grant], () => {}, attach);
  }

  #renew(id: bigint, timesLeft: number): void {
    const { world, prng, checker } = this.#options;
    if (timesLeft === 0) return this.#hold();
    this.#after(prng.between(200, 900), () => this.#renew(id, timesLeft - 1));
    const host = this.#pick();
    if (host === undefined) return;
    const member = host.member!;
    const record = this.#begin(host, "renewal");
    const callMs = world.clock.monotonicMs();
    const callId = member.open("Lease/LeaseKeepAlive", (bytes) => {
      const { ttl: epoch } = pb.decodeLeaseKeepAliveResponse(bytes, 0, bytes.length);
      if (epoch === 0) return;
      record(0, epoch);
      checker.promised(`lease${id}`, callMs + TRUSTED_MS);
    });
    member.send(callId, pb.encodeLeaseKeepAliveRequestToBytes({ id }));
    member.halfClose(callId);
  }

  /** Keeps a cache as Kubernetes does: lists, watches, and lists again after a compaction. */
  #list(): void {
    const host = this.#pick();
    const again = (): void => this.#after(200, () => this.#list());
    if (host === undefined) return again();
    this.#read(host, true, (keys, revision) =>
      keys ? this.#watch(new Map(keys), revision!) : again(),
    );
  }

  #watch(cache: Map<string, string>, from: number): void {
    const { prng, tally } = this.#options;
    const host = this.#pick();
    if (host === undefined) return this.#after(200, () => this.#watch(cache, from));
    const member = host.member!;
    let revision = from;
    let isCompacted = false;
    let isOver = false;
    const callId = member.open("Watch/Watch", (bytes) => {
      const { compactRevision, events } = pb.decodeWatchResponse(bytes, 0, bytes.length);
      isCompacted ||= compactRevision > 0;
      for (const [at, { type, kv }] of isOver ? [] : events.entries()) {
        const { key, value, modRevision } = kv!;
        if (modRevision < revision)
          throw new Violation("answer", `a watcher went back to ${modRevision}`);
        if (type === 0) cache.set(nameOf(key), `${nameOf(value)}@${modRevision}`);
        else cache.delete(nameOf(key));
        revision = modRevision;
        if (events[at + 1]?.kv!.modRevision === revision) continue;
        this.#compare(`a watcher at ${host.name}`, cache, revision);
      }
    });
    member.send(callId, watchRequest(from + 1));
    this.#after(prng.between(300, 6000), () => {
      isOver = true;
      if (host.member === member && !host.isStalled) member.cancel(callId);
      tally.count(isCompacted ? "watcher listed again" : "watcher moved");
      if (isCompacted) this.#list();
      else this.#watch(cache, revision);
    });
  }
}
