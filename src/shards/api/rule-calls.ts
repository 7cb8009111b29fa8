// Lists and changes the routing rules.

import * as etcd from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import * as skein from "../../proto/gen/skeinpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { Footprint } from "../protocol/footprint.ts";
import type { Coordinator } from "./coordinator.ts";
import { type CutReader, Overtaken } from "./cut-reader.ts";
import { Failure, failOn, type Flow, type Flows } from "./flows.ts";
import type { Freezes } from "./freezes.ts";
import { decodeOwn, type KvCalls } from "./kv-calls.ts";
import type { Permissions } from "./permissions.ts";
import type { Sequencer } from "./sequencer.ts";
import { settled, type GroupClient } from "./group-client.ts";

export interface RuleCallsOptions {
  readonly host: KeySpaceHost;
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly sequencer: Sequencer;
  readonly coordinator: Coordinator;
  readonly permissions: Permissions;
  readonly kv: Pick<KvCalls, "run">;
}

/**
 * No stored key moves, so a rule changes only while its prefix has no keys and no history. That is
 * checked while all groups are frozen. The commit changes the policy, which stops the writes that
 * were routed by the old rule.
 */
export class RuleCalls {
  readonly #options: RuleCallsOptions;

  constructor(options: RuleCallsOptions) {
    this.#options = options;
  }

  readonly list: Handler = {
    request: (callId, bytes, start, end) => {
      skein.decodeShardRulesRequest(bytes, start, end);
      this.#options.kv.run(callId, this.#answer(callId, null));
    },
  };

  readonly set: Handler = {
    request: (...raw) => {
      this.#options.kv.run(raw[0], this.#answer(raw[0], decodeOwn(skein.decodeShardRule, raw)));
    },
  };

  *#answer(callId: CallId, rule: pb.Rule | null): Flow<Uint8Array> {
    const { host, flows, sequencer, permissions } = this.#options;
    const untilMs = flows.nowMs + proposalTimeoutMs(host.config.electionTimeoutMs);
    const check = (): void => {
      if (!host.service.isLive(callId)) throw new Failure("timeout");
      failOn(host.authorizer.checkRoot(permissions.userOf(callId)));
    };
    yield* sequencer.catchUp(untilMs);
    check();
    if (rule !== null) yield* this.#change(rule, untilMs, check);
    const { revision, routing } = sequencer.ledger;
    const header = host.service.header.toObject(revision);
    return skein.encodeShardRulesToBytes({ header, rules: routing.table.rules });
  }

  *#change(rule: pb.Rule, untilMs: number, check: () => void): Flow<void> {
    const { coordinator, sequencer } = this.#options;
    const isDone = (): boolean => {
      failOn(sequencer.ledger.routing.problemOf(rule));
      return sequencer.ledger.routing.has(rule);
    };
    if (isDone()) return;
    // The long part of the history is read first, so that the groups stay frozen only briefly.
    const unused = yield* coordinator.read(true, untilMs, (cut) =>
      this.#checkUnused(cut, rule, 1, untilMs),
    );
    const checkRest = (cut: CutReader) => this.#checkUnused(cut, rule, unused + 1, untilMs);
    const work = function* (held: Freezes, cut: CutReader): Flow<true | null> {
      check();
      if (isDone()) return true;
      yield* checkRest(cut);
      yield* held.decide({ rule, compactRevision: cut.compactRevision }, untilMs);
      return isDone() || null;
    };
    yield* coordinator.frozen(() => sequencer.ledger.routing.all, untilMs, work);
  }

  /**
   * Returns the revision of the cut.
   * @throws Failure if the prefix has keys, or uncompacted changes from revision `from` on.
   */
  *#checkUnused(
    cut: CutReader,
    { prefix: key }: pb.Rule,
    from: number,
    untilMs: number,
  ): Flow<number> {
    const end = endOfPrefix(key);
    // "The version is 0" holds only if there is no key.
    const isEmpty = { ...etcd.createCompare(), key, rangeEnd: end ?? Uint8Array.of(0) };
    const txn = { compare: [isEmpty], success: [], failure: [] };
    const { plan } = yield* cut.evaluate(txn, new Footprint(txn));
    if (!plan.succeeded) throw new Failure("shardRuleInUse");
    const first = Math.max(from, cut.compactRevision);
    const scan = {
      ...pb.createScan(),
      key,
      rangeEnd: end ?? EMPTY_BYTES,
      first,
      last: cut.revision,
    };
    const groups = first > cut.revision ? [] : cut.routing.all;
    yield* this.#options.flows.all(
      groups.map((group) => this.#checkNoEvents(group, scan, untilMs)),
    );
    return cut.revision;
  }

  *#checkNoEvents(group: number, scan: pb.Scan, untilMs: number): Flow<void> {
    for (let value = scan; ;) {
      const answer = settled(
        yield* this.#options.client.query(group, { case: "scan", value }, untilMs),
      );
      if (answer.status === pb.AnswerStatus.COMPACTED) throw new Overtaken();
      if (answer.hasEvent) throw new Failure("shardRuleInUse");
      if (!answer.more) return;
      value = { ...scan, first: answer.revision, firstSub: answer.sub };
    }
  }
}

/** The first key after all that begin with `prefix`; null if there is none. */
export function endOfPrefix(prefix: Uint8Array): Uint8Array | null {
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  return last < 0 ? null : Uint8Array.of(...prefix.subarray(0, last), prefix[last]! + 1);
}
