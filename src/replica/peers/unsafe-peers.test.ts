import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { Logger } from "../../platform/logger.ts";
import { member } from "../repair/testing/rig.ts";
import { UnsafePeers } from "./unsafe-peers.ts";

test("an early etcd is logged once, and only while authentication is on", () => {
  const cluster = { versions: ["3.5.17", "3.5.35"], hasAuth: false };
  const errors: unknown[] = [];
  const marks: string[] = [];
  const log: Logger["log"] = (_level, _message, fields) => void errors.push(fields?.["error"]);
  const metrics = new MetricsRegistry();
  const peers = new UnsafePeers({
    platform: { logger: { log } as Logger, metrics },
    memberId: 9n,
    membership: { list: () => [0, 1, 9].map((id) => member(id)) },
    transport: { etcdVersionOf: (id) => cluster.versions[Number(id)], activeSinceMs: () => 0 },
    onFatal: assert.ifError,
    marks: { set: (mark) => void marks.push(mark) },
    hasAuth: () => cluster.hasAuth,
  });
  const reported = (): string[] => {
    peers.tick();
    return metrics.expose().match(/(?<=version=")[\d.]+(?="\} 1)/gu) ?? [];
  };
  assert.deepEqual(reported(), []);
  cluster.hasAuth = true;
  assert.deepEqual(reported(), ["3.5.17"]);
  assert.deepEqual(reported(), ["3.5.17"]);
  cluster.versions = ["3.5.35"];
  assert.deepEqual(reported(), []);
  assert.equal(errors.length, 1);
  assert.match(String(errors[0]), /^etcd 3\.5\.17 /u);
  assert.deepEqual(marks, ["own-writes"]);
});
