/** For each reason to refuse requests, every health signal agrees with what a client gets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../src/base/metrics/registry.ts";
import { grpcLimits } from "../../src/edge/grpc/limits.ts";
import { GrpcServer } from "../../src/edge/grpc/server.ts";
import { grpcBlock, grpcMessage, RawClient } from "../../src/edge/testing/raw-client.ts";
import { registerRefusals } from "../../src/member/health-source.ts";
import { NodeGzip } from "../../src/platform/node/gzip.ts";
import * as pb from "../../src/proto/gen/etcdserverpb.ts";
import {
  decodeHealthCheckResponse,
  HealthCheckResponseServingStatus,
} from "../../src/proto/gen/grpc-health-v1.ts";
import { data, headers } from "../../src/wire/h2/testing/raw-frames.ts";
import { ClusterWorld, putBytes } from "./cluster/world.ts";
import { probe } from "./probe.ts";
import { shardedWorld } from "./shards/world.ts";
import { SILENT } from "./sim-member.ts";

const EMPTY = new Uint8Array(0);
/** Longer than a request's time-out, and than it takes to notice a lost peer. */
const SETTLE_MS = 15_000;
/** Enough keys to have one in every shard. */
const KEYS = Array.from({ length: 24 }, (_, at) => `k${at}`);

function isServing(bytes: Uint8Array): boolean {
  const { status } = decodeHealthCheckResponse(bytes, 0, bytes.length);
  return status === HealthCheckResponseServingStatus.SERVING;
}

/** The signals of a world's first member, and a client of its gRPC server. */
class Signals {
  readonly #world: ClusterWorld;
  readonly #server: GrpcServer;
  readonly #metrics = new MetricsRegistry();
  readonly #logged = new Set<unknown>();
  #isWatchServing = false;

  constructor(world: ClusterWorld) {
    this.#world = world;
    const log: typeof SILENT.log = (_level, message, fields) => {
      if (message === "member refuses requests") this.#logged.add(fields!["reason"]);
      if (message.endsWith("has cleared")) this.#logged.delete(fields!["reason"]);
    };
    world.tuning = { ...world.tuning, logger: { ...SILENT, log } };
    world.start();
    world.newLeader();
    const { platform, dispatcher } = this.member;
    this.#server = new GrpcServer({
      ...platform,
      dispatcher,
      gzip: new NodeGzip(),
      limits: grpcLimits({}),
    });
    registerRefusals(this.#metrics, dispatcher);
    const onStatus = (bytes: Uint8Array): void => void (this.#isWatchServing = isServing(bytes));
    this.member.call("grpc.health.v1.Health/Watch", EMPTY, () => {}, onStatus);
    this.expect([]);
  }

  get member() {
    return this.#world.machines[0]!.member!;
  }

  get(target: string): string {
    let answer = "";
    probe(this.member, target, (text) => (answer = text));
    assert.ok(this.#world.clock.runUntil(() => answer !== "", SETTLE_MS));
    return answer;
  }

  /**
   * The signals are read first, because they must not depend on the client's requests. Only a
   * member with a hung disk may be unhealthy while it takes writes.
   */
  expect(reasons: readonly string[], takesWrites = reasons.length === 0): void {
    this.#world.clock.runFor(SETTLE_MS);
    const status = this.#call("Maintenance/Status");
    const { errors } = pb.decodeStatusResponse(status, 0, status.length);
    assert.deepEqual(
      errors.map((text) => text.split(":")[0]),
      reasons,
    );
    assert.deepEqual([...this.#logged], reasons);
    assert.deepEqual(this.#metrics.expose().match(/\w+(?="\} 1)/gu) ?? [], reasons);
    for (const text of errors) assert.ok(this.get("/health").includes(text));
    const passes = (target: string): boolean => this.get(target).startsWith("200");
    const excluding = reasons.map((name) => `exclude=${name}`).join("&");
    const lenient = ["/livez", `/health?${excluding}`, `/readyz?${excluding}`];
    for (const target of lenient) assert.ok(passes(target), target);
    const isHealthy = passes("/health");
    const isChecked = isServing(this.#call("grpc.health.v1.Health/Check"));
    const ready = [passes("/readyz"), isChecked, this.#isWatchServing];

    assert.equal(isHealthy, reasons.length === 0);
    assert.equal(takesWrites, this.#served("Put", (key) => putBytes(key, "v")) === KEYS.length);
    const range = (key: string) =>
      pb.encodeRangeRequestToBytes({ ...pb.createRangeRequest(), key: Buffer.from(key) });
    const canRead = this.#served("Range", range) > 0;
    assert.deepEqual(ready, [canRead, canRead, canRead]);
  }

  #call(method: string): Uint8Array {
    const outcome = this.#world.call(this.#world.machines[0]!, method, EMPTY);
    assert.ok(outcome.ok);
    return outcome.message;
  }

  /** Sends one request for each key on a new connection, and counts those that succeed. */
  #served(method: string, request: (key: string) => Uint8Array): number {
    const client = new RawClient(this.#world.clock);
    client.server.attach(this.#server.accept(client.server)!);
    client.hello();
    const block = grpcBlock(`/etcdserverpb.KV/${method}`);
    KEYS.forEach((key, at) =>
      client.send(
        headers(2 * at + 1, block, false),
        data(2 * at + 1, grpcMessage(request(key)), true),
      ),
    );
    this.#world.clock.runFor(SETTLE_MS);
    return KEYS.filter((_, at) => /\] 0 ?$/u.test(client.outcome(2 * at + 1))).length;
  }
}

test("low disk space", (t) => {
  const world = new ClusterWorld(1, 1);
  const signals = new Signals(world);
  const freeBytes = t.mock.method(world.machines[0]!.disk, "freeBytesSync", () => 1000);
  signals.expect(["DISK_FULL"]);
  assert.match(signals.get("/health?serializable=true"), /^200/u);
  freeBytes.mock.restore();
  signals.expect([]);
});

test("no memory for calls", () => {
  const signals = new Signals(new ClusterWorld(1, 1));
  const memory = signals.member.platform.memory.account("connections");
  memory.set(2 * memory.capBytes);
  signals.expect(["OVERLOADED"]);
  assert.match(signals.get("/health?serializable=true"), /^503.*OVERLOADED/u);
  memory.set(0);
  signals.expect([]);
});

test("a shard without a leader", () => {
  const world = shardedWorld(1, { members: 3, config: { shards: 3, shardReplicas: 1 } });
  const signals = new Signals(world);
  world.kill(world.machines[2]!, "kill");
  signals.expect(["SHARD_NO_LEADER"]);
  world.start([world.machines[2]!]);
  signals.expect([]);
});

test("calls wait for a service", () => {
  const signals = new Signals(new ClusterWorld(1, 1));
  const { dispatcher, replica } = signals.member;
  dispatcher.detach();
  for (const path of ["/health", "/readyz"]) assert.match(signals.get(path), /^503.*STARTING/su);
  assert.match(signals.get("/livez"), /^200/u);
  dispatcher.attach(replica.service);
  signals.expect([]);
});

for (const size of [1, 3]) {
  test(`a hung disk on one of ${size} members`, () => {
    const world = new ClusterWorld(1, size);
    const signals = new Signals(world);
    const endHang = world.machines[0]!.disk.faults.hang();
    world.put(world.machines.at(-1)!, "k", "v");
    signals.expect(["DISK_HUNG"], size === 3);
    world.put(world.machines.at(-1)!, "k", "later");
    signals.expect(["DISK_HUNG"], size === 3);
    assert.match(signals.get("/readyz"), /^200/u);
    assert.match(signals.get("/health?serializable=true"), /^200/u);
    endHang();
    signals.expect([]);
  });
}
