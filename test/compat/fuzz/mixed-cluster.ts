/**
 * Sends random and oddly encoded requests to the Skein member of a cluster with two etcd members.
 * No member may die, and all must end with the same keys. Every death counts as a failure, even if
 * the request would also kill etcd by itself.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { messageDescriptors } from "../../../src/proto/gen/descriptors.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { FieldDescriptor } from "../../../src/proto/json/descriptor.ts";
import { METHODS } from "../../../src/rpc/methods.ts";
import { type Process, ProcessCluster } from "../cluster/processes.ts";
import { Wire } from "../differential/wire.ts";
import { field, message } from "../errors/proto-writer.ts";
import { DELETE_THEN_KEEP_VALUE, replacedDeepTxn } from "./odd-requests.ts";

const DURATION_MS = { ci: 20_000, full: 300_000 } as const;
/** At most 100 requests per second, so that the suite can share a machine. */
const PAUSE_MS = 10;
/** Attempts of a call that must succeed, half a second apart. */
const ATTEMPTS_MAX = 400;
/** The requests that are printed after a failure. */
const RECENT_MAX = 10;
const NESTING_MAX = 6;
/** AuthEnable is left out: it would lock the fuzzer out. */
const FUZZED = /^etcdserverpb\.(KV|Lease|Cluster|Auth\/(?!AuthEnable)|Maintenance\/Alarm)/u;
const NUMBERS = [0n, 0n, 0n, 1n, 1n, 2n, 3n, 100n, 2n ** 31n, 2n ** 53n, 2n ** 63n, 2n ** 64n - 1n];
const TEXTS = ["", "\0", "a", "a", "b", "c", "root", "é", "x".repeat(300)];
const URLS = ["http://127.0.0.1:1", "http://[:::]:1", "http://[::1]:", "http://%zz:1", "unix://"];
const EMPTY = new Uint8Array(0);

/**
 * Runs the fuzzer. Each request that all members survive counts as passed.
 * With the argument `3.6`, one member runs etcd 3.6.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const flags = ["--bcrypt-cost=4", "--unsafe-no-fsync", "--election-timeout=5000"];
  const third = args.includes("3.6") ? "etcd-3.6" : "etcd";
  const cluster = await ProcessCluster.start(["skein", "etcd", third], { flags });
  const skein = cluster.members[0]!;
  const prng = new Prng(seed);
  const recent: string[] = [];
  let passed = 0;
  let accepted = 0;
  let wire: Wire | undefined;
  try {
    await mustCall(skein, "KV/Put", field(1, "a"));
    wire = await Wire.connect(skein.endpoint);
    console.log("the cluster is ready");
    for (const endMs = performance.now() + DURATION_MS[size]; performance.now() < endMs;) {
      const [path, request] = randomRequest(prng);
      recent.push(`${path} ${Buffer.from(request.subarray(0, 500)).toString("hex")}`);
      if (recent.length > RECENT_MAX) recent.shift();
      const { code, messages } = await wire.call(`/${path}`, request);
      await sleep(PAUSE_MS);
      assert.ok(!cluster.members.some(isDead), "a member died");
      assert.doesNotMatch(skein.log, /failed to handle a request/u);
      passed += 1;
      if (code !== 0) continue;
      accepted += 1;
      await undo(skein, path, messages[0]!);
    }
    console.log(`${passed} requests, ${accepted} accepted`);
    assert.ok(accepted > passed / 10, "too few requests were accepted");
    await compareKeys(cluster.members);
    return { passed, failed: 0 };
  } catch (error) {
    console.log(`FAIL ${String(error)}\n${recent.join("\n")}`);
    for (const { name, log } of cluster.members.filter(isDead)) console.log(name, log.slice(-3000));
    return { passed, failed: 1 };
  } finally {
    wire?.close();
    await cluster.stop();
  }
}

function isDead({ child }: Process): boolean {
  return child === null || child.exitCode !== null || child.signalCode !== null;
}

async function mustCall(member: Process, method: string, request: Uint8Array): Promise<Uint8Array> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX && !isDead(member); attempt += 1) {
    const wire = await Wire.connect(member.endpoint).catch(() => null);
    const answer = await wire?.call(`/etcdserverpb.${method}`, request);
    wire?.close();
    if (answer?.code === 0) return answer.messages[0]!;
    await sleep(500);
  }
  throw new Error(`${member.name} does not answer ${method}\n${member.log}`);
}

/** Removes alarms and added members, which would make later requests fail early. */
async function undo(skein: Process, path: string, reply: Uint8Array): Promise<void> {
  if (path.endsWith("/MemberAdd")) {
    const { member } = pb.decodeMemberAddResponse(reply, 0, reply.length);
    await mustCall(skein, "Cluster/MemberRemove", field(1, member!.id));
  } else if (path.endsWith("/Alarm")) {
    for (const alarm of pb.decodeAlarmResponse(reply, 0, reply.length).alarms) {
      const request = pb.encodeAlarmRequestToBytes({ ...alarm, action: 2 });
      await mustCall(skein, "Maintenance/Alarm", request);
    }
  }
}

async function compareKeys(members: readonly Process[]): Promise<void> {
  const put = await mustCall(members[0]!, "KV/Put", field(1, "last"));
  const { revision } = pb.decodePutResponse(put, 0, put.length).header!;
  const range = message([1, "\0"], [2, "\0"], [4, BigInt(revision)]);
  const replies = await Promise.all(members.map((member) => mustCall(member, "KV/Range", range)));
  const keys = replies.map((each) => pb.decodeRangeResponse(Buffer.from(each), 0, each.length).kvs);
  for (const each of keys) assert.deepEqual(each, keys[0]);
}

function pick<T>(prng: Prng, items: readonly T[]): T {
  return items[prng.below(items.length)]!;
}

function randomRequest(prng: Prng): [path: string, request: Uint8Array] {
  if (prng.chance(0.005)) {
    const deep = replacedDeepTxn(prng.between(9995, 10_000));
    return ["etcdserverpb.KV/Txn", prng.chance(0.5) ? deep : DELETE_THEN_KEEP_VALUE];
  }
  const wanted = prng.chance(0.5) ? /KV\/(Put|Txn)/u : FUZZED;
  const methods = METHODS.filter(({ kind, path }) => kind === "unary" && wanted.test(path));
  const { path, request, name } = pick(prng, methods);
  const bytes = randomMessage(prng, request, 0);
  // A voter would change the quorum, and a flipped bit could make members dial another host.
  if (name === "MemberAdd") return [path, Buffer.concat([bytes, field(2, true)])];
  if (bytes.length > 0 && prng.chance(0.1)) bytes[prng.below(bytes.length)] ^= 1 << prng.below(8);
  return [path, bytes];
}

function randomMessage(prng: Prng, type: string, depth: number): Uint8Array {
  if (depth > NESTING_MAX) return EMPTY;
  const fields = messageDescriptors[type]!;
  const oneof = fields.filter((each) => each.oneof !== undefined);
  const chosen = oneof.length === 0 ? null : pick(prng, oneof);
  const parts: Uint8Array[] = [];
  for (const each of fields) {
    const isNeeded = each === chosen || ["key", "name"].includes(each.name);
    const chance = each.repeated ? 0.5 : each.oneof === undefined ? 0.3 : 0.05;
    if (isNeeded) parts.push(randomField(prng, each, depth));
    while (prng.chance(chance)) parts.push(randomField(prng, each, depth));
  }
  // An unknown field, or a known one as a varint or as an empty group.
  const number = 1 + prng.below(15);
  if (prng.chance(0.05)) parts.push(field(number, 1n));
  if (prng.chance(0.05)) parts.push(Uint8Array.of(number * 8 + 3, number * 8 + 4));
  return Buffer.concat(prng.chance(0.2) ? parts.reverse() : parts);
}

function randomField(prng: Prng, descriptor: FieldDescriptor, depth: number): Uint8Array {
  const { number, kind, name, message: type } = descriptor;
  if (type !== undefined) return field(number, randomMessage(prng, type, depth + 1));
  if (kind !== "string" && kind !== "bytes") return field(number, pick(prng, NUMBERS));
  return field(number, pick(prng, name === "peerURLs" ? URLS : TEXTS));
}
