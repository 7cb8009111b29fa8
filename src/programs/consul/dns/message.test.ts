import assert from "node:assert/strict";
import { test } from "node:test";
import * as dns from "dns-packet";
import type { ConsulMirror } from "../store/mirror.ts";
import { testNode } from "../testing/node.ts";
import { DnsMessage } from "./message.ts";
import { type DnsTarget, DnsZone } from "./zone.ts";

test("an answer is cut where Consul cuts it, and each SRV record keeps its address", () => {
  const { records, register } = testNode();
  for (let at = 0; at < 400; at++)
    register({ Name: "web", ID: `${at}`, Address: `10.0.${at >> 8}.${at & 255}` });
  const mirror = { state: records.state, listeners: records.listeners } as ConsulMirror;
  const targets = new DnsZone(mirror, "dc1", "consul").lookUp(
    "web.service",
    () => true,
  ) as DnsTarget[];
  for (const [udpPayloadSize, A, SRV] of [
    [0, 3, 3],
    [512, 3, 3],
    [513, 29, 7],
    [1232, 74, 19],
    [8192, 400, 135],
    [65_000, 400, 400],
  ]) {
    for (const [type, count, marks] of [
      ["A", A, true],
      ["A", A, false],
      ["SRV", SRV, false],
    ] as const) {
      const opt = udpPayloadSize
        ? [{ name: ".", type: "OPT", udpPayloadSize } as dns.OptAnswer]
        : [];
      const message = new DnsMessage(
        dns.encode({ questions: [{ name: "web.service.consul", type }], additionals: opt }),
        false,
      );
      message.addTargets(targets, 399);
      const bytes = message.encode("NOERROR", marks);
      const { answers, additionals, flag_tc } = dns.decode(bytes);
      assert.ok(bytes.length <= (udpPayloadSize || 512));
      assert.equal(answers!.length, count);
      assert.equal(flag_tc, marks && count < 400);
      assert.deepEqual(
        additionals!.flatMap((each) => (each.type === "A" ? each.name : [])),
        answers!.flatMap((each) => (each.type === "SRV" ? each.data.target : [])),
      );
    }
  }
});
