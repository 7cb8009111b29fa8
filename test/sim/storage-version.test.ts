import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeClusterVersionSetRequestToBytes } from "../../src/proto/gen/membershippb.ts";
import { RequestField } from "../../src/proto/log-request.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { readStorageVersion } from "../../src/storage/schema/storage-version.ts";
import { versionText } from "../../src/storage/schema/version.ts";
import { SimMember } from "./sim-member.ts";

const SEED = 20261218;
const READY_LIMIT_MS = 60_000;
/** Much shorter than the interval at which the version is checked otherwise, in ms. */
const SOON_MS = 1000;

test("a new database has the cluster's version soon after that is set, not seconds later", () => {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: SEED });
  const { replica } = new SimMember({ clock, disk, seed: SEED });
  assert.ok(clock.runUntil(() => replica.isReady, READY_LIMIT_MS));
  const request = encodeClusterVersionSetRequestToBytes({ ver: "3.7.0" });
  replica.service.proposer.proposeInternal(RequestField.clusterVersionSet, request, () => {});
  clock.runFor(SOON_MS);
  const { version } = readStorageVersion(replica.storage.backend);
  assert.equal(version === null ? null : versionText(version), "3.7.0");
});
