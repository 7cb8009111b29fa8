import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskError } from "../platform/disk.ts";
import { DEFAULT_FEDERATION, type MemberConfig } from "../replica/config.ts";
import { Marks } from "../storage/marks.ts";
import { VirtualClock } from "../sim/world/clock.ts";
import { VirtualDisk } from "../sim/world/disk.ts";
import { claimOf } from "./fencing.ts";
import { FenceMark, identityRefusal } from "./start.ts";
import { EAST, federation, TestSite } from "./testing/test-site.ts";

/** The refusal of a start of `site` with these flags at `url`; empty if there is none. */
function refusalOf(site: TestSite, flags: Partial<MemberConfig["federation"]>, url = "http://new") {
  const context = site.context();
  Object.assign(context.config, {
    federation: { ...DEFAULT_FEDERATION, ...flags },
    advertiseClientUrls: [{ text: url }],
    dataDir: "data",
  });
  return identityRefusal(context)?.message ?? "";
}

test("a directory starts only under its own --federation-name, or under none", () => {
  const { east, west } = federation();
  assert.match(refusalOf(east, { name: "west" }), /cluster east .* --federation-name is west/u);
  assert.match(refusalOf(west, { name: "east" }), /cluster west .* --federation-name is east/u);
  assert.equal(refusalOf(east, { name: "east" }), "");
  assert.equal(refusalOf(east, {}), "");
  assert.equal(refusalOf(new TestSite(EAST), { name: "west" }), "", "it is in no federation");
});

test("a primary's directory does not start elsewhere with --standby-of", () => {
  const { east, west } = federation();
  const standbyOf = ["http://balancer"];
  assert.match(refusalOf(east, { standbyOf }), /the primary at http:\/\/host1, but --standby-of/u);
  assert.equal(refusalOf(east, { standbyOf }, "http://host1"), "", "it is at its own address");
  assert.equal(refusalOf(east, { standbyOf, advertiseUrls: ["http://host1"] }), "");
  assert.equal(refusalOf(west, { standbyOf: ["http://host2"] }), "", "a standby may move");
  east.control({ case: "join", value: { ...east.site, urls: [] } });
  assert.equal(refusalOf(east, { standbyOf }), "", "no address is recorded");
});

test("a promoted standby may move with its --standby-of, unless that names itself", () => {
  const { west } = federation();
  west.promote();
  assert.equal(refusalOf(west, { standbyOf: ["http://host1"] }), "");
  assert.match(refusalOf(west, { standbyOf: ["http://host1", "http://host2"] }), /is the primary/u);
});

function directory() {
  const disk = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
  disk.mkdirSync("data/member");
  const context = new TestSite(EAST).context();
  Object.assign(context.platform, { disk });
  Object.assign(context.config, { dataDir: "data" });
  return { disk, start: () => new FenceMark(context), claim: claimOf(federation().west)! };
}

test("the claim that has fenced a member outlasts its process, until the log has the fence", () => {
  const { start, claim } = directory();
  assert.equal(start().read(), undefined);
  start().update(claim);
  assert.deepEqual(start().read(), claim);
  const mark = start();
  mark.update(undefined);
  assert.equal(start().read(), undefined);
  mark.update(claim);
  assert.deepEqual(start().read(), claim);
});

test("a claim that the disk has not taken is written again", (t) => {
  const { disk, start, claim } = directory();
  const mark = start();
  const open = t.mock.method(disk, "openSync", () => {
    throw new DiskError("ENOSPC", "open", "data/member/fenced");
  });
  mark.update(claim);
  open.mock.restore();
  mark.update(claim);
  assert.deepEqual(start().read(), claim);
});

test("a damaged claim refuses the start", () => {
  const { disk, start } = directory();
  new Marks(disk, "data").set("fenced", "{");
  assert.throws(() => start().read(), /was fenced, and data\/member\/fenced is damaged/u);
});
