import assert from "node:assert/strict";
import type { LookupFunction } from "node:net";
import { test } from "node:test";
import { DEFINITION } from "../store/records.ts";
import { runProbe } from "./probes.ts";

test("each probe uses the given resolver, and ends even if that never answers", async () => {
  for (const fields of [
    { TCP: "h.invalid:1" },
    { HTTP: "http://h.invalid" },
    { HTTP: "https://h.invalid" },
    { GRPC: "h.invalid:1" },
    { GRPC: "h.invalid:1", GRPCUseTLS: true },
  ]) {
    const limit = new AbortController();
    const lookup: LookupFunction = () => queueMicrotask(() => limit.abort());
    const { Status, Output } = await runProbe(DEFINITION(fields, ""), {
      signal: limit.signal,
      lookup,
    });
    assert.match(`${Status} ${Output}`, /^critical .*: timeout$/);
  }
});
