import assert from "node:assert/strict";
import { test } from "node:test";
import { parseEndpoint } from "../client/transport/endpoint.ts";
import { httpUrl } from "../replica/config.ts";
import { boundUrl } from "./listeners.ts";

test("clients can use the URL of a port that the system chose, whatever the address", () => {
  for (const host of ["127.0.0.1", "::1"]) {
    const address = { kind: "tcp", host, port: 4711 } as const;
    const url = boundUrl(httpUrl(host, 0), address);
    assert.deepEqual(parseEndpoint(url.text, false).target, address);
    assert.deepEqual(url.address, address);
  }
  assert.equal(
    boundUrl(httpUrl("localhost", 1), { kind: "tcp", host: "::1", port: 1 }).text,
    "http://localhost:1",
  );
});
