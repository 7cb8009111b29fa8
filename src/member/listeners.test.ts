import assert from "node:assert/strict";
import { test } from "node:test";
import { parseEndpoint } from "../client/transport/endpoint.ts";
import { httpUrl } from "../replica/config.ts";
import { takenUrl } from "./listeners.ts";

test("clients can use the URL of a port that the system chose, whatever the address", () => {
  for (const host of ["127.0.0.1", "::1"]) {
    const address = { kind: "tcp", host, port: 4711 } as const;
    const url = takenUrl(httpUrl(host, 0), address);
    assert.deepEqual(parseEndpoint(url.text, false).target, address);
    assert.deepEqual(url.address, address, "the next time it is asked for");
  }
  assert.equal(
    takenUrl(httpUrl("localhost", 1), { kind: "tcp", host: "::1", port: 1 }).text,
    "http://localhost:1",
  );
});
