import assert from "node:assert/strict";
import { test } from "node:test";
import { httpUrl } from "../../replica/config.ts";
import { mayServe } from "./force-check.ts";

test("flags show a copy only by another port, another address or a loopback listener", () => {
  for (const [host, port, url, expected] of [
    ["0.0.0.0", 2380, "https://a.svc:2380", true],
    ["10.0.0.1", 2380, "http://a.svc:2380", true],
    ["10.0.0.1", 2380, "http://10.0.0.1:2380", true],
    ["0.0.0.0", 12_380, "http://a.svc:2380", false],
    ["10.0.0.2", 2380, "http://10.0.0.1:2380", false],
    ["localhost", 2380, "http://a.svc:2380", false],
  ] as const) {
    assert.equal(mayServe(httpUrl(host, port), url), expected, `${host}:${port} for ${url}`);
  }
});
