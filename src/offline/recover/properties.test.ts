import assert from "node:assert/strict";
import { test } from "node:test";
import { Findings } from "./findings.ts";
import { CLAIMS, type PropertyName } from "./properties.ts";
import { recovered } from "./testing/directory.ts";
import { fill, Recording } from "./testing/recording.ts";
import { compact, del } from "./testing/requests.ts";

const NAMES = Object.keys(CLAIMS) as PropertyName[];
const TOLERATED = ["pages", "oldValues", "objects"];

test("a property that no check has finished is unknown, and only three may be", () => {
  for (const name of NAMES) {
    const findings = new Findings();
    for (const other of NAMES) if (other !== name) findings.prove(other, "checked");
    assert.equal(findings.isConsistent, TOLERATED.includes(name), `${name} was not checked`);
    findings.doubt(name, "doubted");
    findings.prove(name, "checked");
    assert.equal(findings.isConsistent, TOLERATED.includes(name), `${name} is in doubt`);
    findings.refute(name, "refuted");
    assert.equal(findings.isConsistent, false, `${name} is refuted`);
  }
});

test("a comparison with the log that stops at its limit proves nothing", async () => {
  const member = fill(new Recording(), 10);
  for (let at = 0; at <= 2000; at++) member.send(del(`gone${at}/`, `gone${at}0`));
  member.send(compact(fill(member, 3, "more").revision));
  const report = await recovered(member, {
    db: fill(member, 3, "last").commit(),
    wal: member.wal(11),
  });
  assert.equal(report.verdict, "partial");
  assert.equal(report.properties.find(({ name }) => name === "earlierEntries")?.status, "unknown");
});

test("without a log, the report says that the pages may be of different moments", async () => {
  const member = fill(new Recording(), 10);
  const { properties } = await recovered(member, { db: member.commit() });
  assert.equal(properties.find(({ name }) => name === "pages")?.status, "unknown");
});
