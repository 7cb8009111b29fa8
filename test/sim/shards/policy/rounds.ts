import type { Prng } from "../../../../src/base/prng.ts";
import { utf8 } from "../../../../src/base/testing/bytes.ts";
import { prefixEnd } from "../../../../src/client/keys.ts";
import * as pb from "../../../../src/proto/gen/etcdserverpb.ts";
import { encodeShardRuleToBytes } from "../../../../src/proto/gen/skeinpb.ts";
import type { Flow, Flows } from "../../../../src/shards/api/flows.ts";
import { AlarmType } from "../../../../src/state/membership/alarms.ts";
import { watchBytes } from "../../auth/world.ts";
import { text } from "../../cluster/simulation/keys.ts";
import type { ClusterWorld, Machine } from "../../cluster/world.ts";
import type { Tally } from "../../seeds/tally.ts";
import { Violation } from "../../seeds/violation.ts";
import type { Outcome } from "../../sim-member.ts";
import { putOp } from "../requests.ts";

/** What must happen in a run of many seeds. */
export const HAPPENINGS = [
  ...["enabled", "revoked", "alarm raised", "rule set", "rule refused"],
  ...["written", "write refused", "read refused", "watch refused"],
];
const WRITERS = 4;
/** A client gives up a call after this time, in ms. */
const PATIENCE_MS = 1500;
/** Time for requests that clients have given up to take effect or get lost. */
const STRAGGLERS_MS = 8000;
const REFUSAL = /permission denied|user name is empty|space exceeded/u;

export interface RoundsOptions {
  readonly world: ClusterWorld;
  readonly prng: Prng;
  readonly tally: Tally;
  readonly flows: Flows;
  /** May begin a fault. */
  readonly disturb: () => void;
}

/** No key with this prefix may be written at a revision in (after, until]. */
interface Ban {
  readonly prefix: string;
  readonly after: number;
  readonly until: number;
}

/**
 * In each round, clients write new keys under a prefix through all members, while root takes their
 * right to do so. The header of root's answer has the last revision that such a write may have.
 * Root never repeats a change, and a round whose change is in doubt proves nothing.
 */
export class Rounds {
  readonly #options: RoundsOptions;
  readonly #bans: Ban[] = [];
  readonly #written: string[] = [];
  readonly #ruled: string[] = [];
  #root = "";
  #count = 0;
  #keys = 0;

  constructor(options: RoundsOptions) {
    this.#options = options;
  }

  /** Runs before the first fault. */
  *setUp(): Flow<void> {
    for (const name of ["root", "alice"]) {
      const user = { ...pb.createAuthUserAddRequest(), name, password: "pw" };
      yield* this.#asRoot("Auth/UserAdd", pb.encodeAuthUserAddRequestToBytes(user));
      yield* this.#asRoot("Auth/RoleAdd", pb.encodeAuthRoleAddRequestToBytes({ name }));
      const grant = pb.encodeAuthUserGrantRoleRequestToBytes({ user: name, role: name });
      yield* this.#asRoot("Auth/UserGrantRole", grant);
    }
  }

  *next(): Flow<void> {
    const prefix = `r${(this.#count += 1)}/`;
    this.#root = yield* this.#logIn("root");
    if (this.#root === "") yield* this.#enable(prefix);
    else if (this.#options.prng.chance(0.3)) yield* this.#setRule(prefix);
    else if (this.#options.prng.chance(0.6)) yield* this.#revoke(prefix);
    else yield* this.#raiseAlarm(prefix);
  }

  /** Reads all keys, once the stragglers are gone. */
  *judge(): Flow<void> {
    yield* this.#options.flows.sleep(STRAGGLERS_MS);
    this.#root = yield* this.#logIn("root");
    const stored = yield* this.#list("r");
    for (const [key, revision] of stored) {
      const ban = this.#bans.find(({ prefix }) => key.startsWith(prefix));
      if (ban === undefined || revision <= ban.after || revision > ban.until) continue;
      throw new Violation("answer", `${key} is written at ${revision}, banned after ${ban.after}`);
    }
    const lost = this.#written.find((key) => !stored.has(key));
    if (lost !== undefined) throw new Violation("answer", `${lost} is lost`);
    for (const prefix of this.#ruled) {
      const listed = yield* this.#list(prefix);
      const missed = [...stored.keys()].find((key) => key.startsWith(prefix) && !listed.has(key));
      if (missed !== undefined) throw new Violation("answer", `${missed} is in the wrong shard`);
    }
  }

  *#enable(prefix: string): Flow<void> {
    const after = yield* this.#race(prefix, "", this.#asRoot("Auth/AuthEnable", utf8("")), true);
    if (after !== null) this.#ban("enabled", { prefix, after, until: Infinity });
  }

  *#revoke(prefix: string): Flow<void> {
    const range = rangeOf(prefix);
    const grant = { name: "alice", perm: { permType: 2, ...range } };
    const granting = pb.encodeAuthRoleGrantPermissionRequestToBytes(grant);
    if ((yield* this.#asRoot("Auth/RoleGrantPermission", granting)) === null) return;
    const revoke = pb.encodeAuthRoleRevokePermissionRequestToBytes({ role: "alice", ...range });
    const change = this.#asRoot("Auth/RoleRevokePermission", revoke);
    const after = yield* this.#race(prefix, yield* this.#logIn("alice"), change, true);
    if (after !== null) this.#ban("revoked", { prefix, after, until: Infinity });
  }

  *#raiseAlarm(prefix: string): Flow<void> {
    const alarm = (action: number): Flow<number | null> => {
      const request = { action, memberID: BigInt(this.#count), alarm: AlarmType.noSpace };
      return this.#asRoot("Maintenance/Alarm", pb.encodeAlarmRequestToBytes(request));
    };
    const after = yield* this.#race(prefix, this.#root, alarm(1), false);
    const until = yield* alarm(2);
    if (after !== null && until !== null) this.#ban("alarm raised", { prefix, after, until });
    if (until !== null) return;
    do this.#root = yield* this.#logIn("root");
    while ((yield* alarm(2)) === null);
  }

  /** The first writes to the prefix begin while its rule is being set. */
  *#setRule(prefix: string): Flow<void> {
    const { flows, prng, disturb, tally } = this.#options;
    const race = { isOver: false };
    const write = this.#write(prefix, this.#root, race);
    const later = function* (): Flow<void> {
      yield* flows.sleep(prng.below(30));
      yield* write;
    };
    disturb();
    flows.run(later(), () => {});
    this.#ruled.push(prefix);
    const rule = encodeShardRuleToBytes({ prefix: utf8(prefix), segments: 1 });
    const outcome = yield* this.#call("skeinpb.Shards/SetRule", rule, this.#root);
    if (outcome?.ok) tally.count("rule set");
    else if (outcome?.text.includes("has keys")) tally.count("rule refused");
    yield* flows.sleep(prng.below(60));
    race.isOver = true;
  }

  #ban(what: string, ban: Ban): void {
    this.#options.tally.count(what);
    this.#bans.push(ban);
  }

  /** Makes `change` while `token` writes. Returns the revision of the change, if it is known. */
  *#race(
    prefix: string,
    token: string,
    change: Flow<number | null>,
    endsReads: boolean,
  ): Flow<number | null> {
    const { flows, prng, disturb, world } = this.#options;
    const race = { isOver: false };
    for (let at = 0; at < WRITERS; at += 1) flows.run(this.#write(prefix, token, race), () => {});
    yield* flows.sleep(prng.below(20));
    disturb();
    yield* flows.sleep(prng.below(10));
    const revision = yield* change;
    for (const machine of revision !== null && endsReads ? world.machines : []) {
      flows.run(this.#tryToRead(machine, prefix, token), () => {});
    }
    yield* flows.sleep(prng.below(60));
    race.isOver = true;
    return revision;
  }

  *#write(prefix: string, token: string, race: { readonly isOver: boolean }): Flow<void> {
    const { prng, tally, flows } = this.#options;
    while (!race.isOver) {
      // Two keys often need two shards.
      const keys = Array.from(
        { length: prng.chance(0.2) ? 2 : 1 },
        () => `${prefix}${(this.#keys += 1)}`,
      );
      const success = keys.map((key) => putOp({ key, value: "v", lease: 0n }));
      const request = pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
      const answer = this.#call("Txn", request, token);
      flows.run(answer, (outcome) => {
        if (outcome === null || outcome instanceof Error) return;
        if (outcome.ok) this.#written.push(...keys);
        if (outcome.ok || REFUSAL.test(outcome.text))
          tally.count(outcome.ok ? "written" : "write refused");
      });
      yield* flows.sleep(prng.below(40));
    }
  }

  /** Begins a watch and a range after the right to read has ended. */
  *#tryToRead(machine: Machine, prefix: string, token: string): Flow<void> {
    const { tally } = this.#options;
    const { member } = machine;
    const onMessage = (bytes: Uint8Array): void => {
      if (pb.decodeWatchResponse(bytes, 0, bytes.length).canceled) tally.count("watch refused");
      else throw new Violation("answer", `${machine.name} lets ${prefix} be watched`);
    };
    member?.process.complete(() => {
      const callId = member.open("Watch/Watch", onMessage, undefined, metadataOf(token));
      member.send(callId, watchBytes(prefix, text(rangeOf(prefix).rangeEnd)));
    });
    const outcome = yield* this.#call("Range", rangeRequest(prefix), token, machine);
    if (outcome?.ok) throw new Violation("answer", `${machine.name} lets ${prefix} be read`);
    if (outcome !== null && REFUSAL.test(outcome.text)) tally.count("read refused");
  }

  /** The keys with a prefix, each with its revision. */
  *#list(prefix: string): Flow<Map<string, number>> {
    const outcome = yield* this.#call("Range", rangeRequest(prefix), this.#root);
    if (!outcome?.ok) throw new Violation("liveness", `no keys: ${JSON.stringify(outcome)}`);
    const { kvs } = pb.decodeRangeResponse(outcome.message, 0, outcome.message.length);
    return new Map(kvs.map(({ key, modRevision }) => [text(key), modRevision]));
  }

  /** Returns a token, or "" while authentication is disabled. */
  *#logIn(name: string): Flow<string> {
    const request = pb.encodeAuthenticateRequestToBytes({ name, password: "pw" });
    for (; ; yield* this.#options.flows.sleep(20)) {
      const outcome = yield* this.#call(
        "Auth/Authenticate",
        request,
        "",
        this.#options.world.leader,
      );
      if (outcome === null) continue;
      if (outcome.ok)
        return pb.decodeAuthenticateResponse(outcome.message, 0, outcome.message.length).token;
      if (outcome.text.includes("not enabled")) return "";
    }
  }

  /** Returns the revision in the header, or null unless the call has succeeded. */
  *#asRoot(method: string, request: Uint8Array): Flow<number | null> {
    const outcome = yield* this.#call(method, request, this.#root, this.#options.world.leader);
    if (!outcome?.ok) return null;
    // Every response begins with its header.
    return pb.decodeAuthEnableResponse(outcome.message, 0, outcome.message.length).header!.revision;
  }

  /** Calls `machine`, or any. Returns null without an answer. */
  *#call(
    method: string,
    request: Uint8Array,
    token: string,
    machine?: Machine,
  ): Flow<Outcome | null> {
    const { world, prng, flows } = this.#options;
    const { member } = machine ?? world.machines[prng.below(world.machines.length)]!;
    return yield* flows.wait<Outcome>(flows.nowMs + PATIENCE_MS, (done) => {
      member?.process.complete(
        () => void member.call(method, request, done, undefined, metadataOf(token)),
      );
    });
  }
}

function metadataOf(token: string): Map<string, string> {
  return new Map(token === "" ? [] : [["token", token]]);
}

function rangeOf(prefix: string): { key: Uint8Array; rangeEnd: Uint8Array } {
  return { key: utf8(prefix), rangeEnd: prefixEnd(utf8(prefix)) };
}

function rangeRequest(prefix: string): Uint8Array {
  return pb.encodeRangeRequestToBytes({ ...pb.createRangeRequest(), ...rangeOf(prefix) });
}
