// Reads of single keys. They share one read index, and one message for each group.
import { ByteWriter } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import { clientOf } from "../../platform/sched/fair-share.ts";
import type { RangeRequest } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { hasFilter } from "../../state/kv/range/range-plan.ts";
import { TAG_KVS, writeRangeEnd } from "../../state/kv/range/range-reader.ts";
import { ByteSlab } from "../protocol/byte-slab.ts";
import { Failure, type Flows } from "./flows.ts";
import type { GroupClient } from "./group-client.ts";
import type { Sequencer } from "./sequencer.ts";

/** A get with a longer key is read as any range, which counts its memory. */
const KEY_BYTES_MAX = 512;
/** The keys of one message, which a replica reads in about a millisecond. */
const MESSAGE_KEYS = 256;
/** One user's unanswered messages to one group. Each answer can have a megabyte. */
const WINDOW_MESSAGES = 8;

export interface GetBatchesOptions {
  readonly host: KeySpaceHost;
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly sequencer: Sequencer;
  /** Reads the key as a serializable range instead. The get has had its read index. */
  readonly onSkipped: (callId: CallId, key: Uint8Array) => void;
}

interface Get {
  readonly callId: CallId;
  readonly key: Uint8Array;
}

/** Gets that were routed and authorized under `policy`, which also holds at `revision`. */
interface Message {
  readonly gets: Get[];
  readonly policy: number;
  readonly startMs: number;
  revision: number;
}

/** The messages of one user to one group. */
interface Window {
  readonly name: string;
  readonly group: number;
  readonly client: string;
  readonly waiting: Message[];
  sent: number;
}

/** True for a valid request whose response is just the newest value of one key. */
export function isGet(request: RangeRequest): boolean {
  const { key, rangeEnd, revision, keysOnly, countOnly } = request;
  if (rangeEnd.length > 0 || key.length > KEY_BYTES_MAX) return false;
  return revision <= 0 && !keysOnly && !countOnly && !hasFilter(request);
}

/**
 * Invariant: a linearizable get joins only a batch whose read index is not requested yet.
 * Invariant: a get is authorized under the policy that holds at its revision.
 */
export class GetBatches {
  readonly #options: GetBatchesOptions;
  readonly #keys = new ByteSlab();
  readonly #reply = new ByteWriter();
  #linearizable: Get[] = [];
  #serializable: Get[] = [];
  /** The batches that wait for their read index, by round. */
  readonly #rounds = new Map<number, Get[][]>();
  readonly #windows = new Map<string, Window>();

  constructor(options: GetBatchesOptions) {
    this.#options = options;
  }

  /** Takes a borrowed request for which `isGet` holds. */
  add(callId: CallId, { key, serializable }: RangeRequest): void {
    const isFirst = this.#linearizable.length + this.#serializable.length === 0;
    if (isFirst) this.#options.host.platform.clock.defer(this.#flush);
    const gets = serializable ? this.#serializable : this.#linearizable;
    gets.push({ callId, key: this.#keys.copy(newSpan(key)) });
  }

  readonly #flush = (): void => {
    const { host, flows, sequencer } = this.#options;
    const startMs = flows.nowMs;
    const gets = this.#linearizable.splice(0);
    this.#read(this.#serializable.splice(0), startMs);
    if (gets.length === 0) return;
    if (flows.isStopped) return this.#fail(gets, "stopped", startMs);
    if (host.service.clusterConsensus.readNow()) return this.#read(gets, startMs);
    const round = host.service.clusterConsensus.readIndex();
    if (this.#rounds.get(round)?.push(gets) !== undefined) return;
    const batches = [gets];
    this.#rounds.set(round, batches);
    flows.run(sequencer.catchUp(this.#deadlineMs(startMs)), (outcome) => {
      this.#rounds.delete(round);
      if (outcome instanceof Failure) this.#fail(batches.flat(), outcome.code, startMs);
      else this.#read(batches.flat(), startMs);
    });
  };

  #read(gets: readonly Get[], startMs: number): void {
    const { host, flows } = this.#options;
    if (flows.isStopped) return this.#fail(gets, "stopped", startMs);
    const { access, sink } = host.service;
    const isAllowed = ({ callId, key }: Get): boolean => {
      if (host.dispatcher.calls.find(callId) === null) return false;
      const refusal = access.checkGet(callId, newSpan(key));
      if (refusal !== null) sink.finish(callId, refusal.code, refusal.message);
      return refusal === null;
    };
    if (!access.isEnabled) return this.#askGroups("", gets, startMs);
    // Users take turns at a replica, so they share no message.
    const byUser = Map.groupBy(gets.filter(isAllowed), ({ callId }) => sink.caller(callId).user);
    for (const [user, own] of byUser)
      this.#askGroups(clientOf({ user, address: "" }), own, startMs);
  }

  #askGroups(client: string, gets: readonly Get[], startMs: number): void {
    const { ledger, policy } = this.#options.sequencer;
    const { routing, revision } = ledger;
    for (const [group, own] of Map.groupBy(gets, ({ key }) => routing.groupOf(key))) {
      const name = `${group} ${client}`;
      const window = this.#windows.get(name) ?? { name, group, client, waiting: [], sent: 0 };
      this.#windows.set(name, window);
      const last = window.waiting.at(-1);
      // A get that joins a message takes over its deadline, so the message must be young.
      const youngMs = startMs - this.#options.host.config.heartbeatIntervalMs;
      if (last?.policy === policy && last.startMs >= youngMs) {
        last.gets.push(...own.splice(0, MESSAGE_KEYS - last.gets.length));
        last.revision = revision;
      }
      while (own.length > 0) {
        const message = { gets: own.splice(0, MESSAGE_KEYS), policy, startMs, revision };
        if (window.sent < WINDOW_MESSAGES) this.#ask(window, message);
        else window.waiting.push(message);
      }
    }
  }

  /** Gives the place of an answered message to the next one whose calls have not all ended. */
  #askNext(window: Window): void {
    const { calls } = this.#options.host.dispatcher;
    window.sent -= 1;
    while (window.sent < WINDOW_MESSAGES && window.waiting.length > 0) {
      const message = window.waiting.shift()!;
      const gets = message.gets.filter(({ callId }) => calls.find(callId) !== null);
      if (gets.length > 0) this.#ask(window, { ...message, gets });
    }
    if (window.sent === 0) this.#windows.delete(window.name);
  }

  #ask(window: Window, { gets, revision, startMs }: Message): void {
    const { host, flows, client, onSkipped } = this.#options;
    const value = { revision, keys: gets.map(({ key }) => key), client: window.client };
    const query = client.query(window.group, { case: "gets", value }, this.#deadlineMs(startMs));
    window.sent += 1;
    flows.run(query, (answer) => {
      if (flows.isStopped) {
        for (const left of window.waiting.splice(0)) this.#fail(left.gets, "stopped", left.startMs);
      }
      // A message that has timed out while it waited ends at once, so a direct call would recurse.
      host.platform.clock.defer(() => this.#askNext(window));
      if (answer === null || answer instanceof Failure) {
        return this.#fail(gets, answer?.code ?? "timeout", startMs);
      }
      const skipped = new Set(
        answer.status === pb.AnswerStatus.DONE ? answer.skipped : gets.keys(),
      );
      for (let at = 0; at < gets.length; at += 1) {
        const { callId, key } = gets[at]!;
        if (skipped.has(at)) onSkipped(callId, key);
        else this.#answer(callId, revision, answer.values[at]!);
      }
      host.observeRequest("Range", true, flows.nowMs - startMs, gets.length - skipped.size);
    });
  }

  #answer(callId: CallId, revision: number, kv: Uint8Array): void {
    const { header, sink } = this.#options.host.service;
    const out = this.#reply;
    out.reset();
    header.write(out, revision);
    if (kv.length > 0) {
      out.byte(TAG_KVS);
      out.varint(kv.length);
      out.all(kv);
      writeRangeEnd(out, false, 1);
    }
    sink.reply(callId, out.bytes, 0, out.length);
  }

  #fail(gets: readonly Get[], error: RequestError, startMs: number): void {
    const { host, flows } = this.#options;
    const { code, message } = WIRE_ERRORS[error];
    for (const { callId } of gets) host.service.sink.finish(callId, code, message);
    if (gets.length > 0) host.observeRequest("Range", false, flows.nowMs - startMs, gets.length);
  }

  #deadlineMs(startMs: number): number {
    return startMs + proposalTimeoutMs(this.#options.host.config.electionTimeoutMs);
  }
}
