import assert from "node:assert/strict";
import { test } from "node:test";
import { httpUrl } from "../../replica/config.ts";
import { member } from "../../replica/repair/testing/rig.ts";
import { mayForceAgain, mayServe } from "./force-check.ts";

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

test("the flag acts again only if it can lose no write, and stops no running voter", () => {
  const learner = member(3, { isLearner: true });
  const former = (...others: ReturnType<typeof member>[]) => {
    return { memberId: 1n, clusterId: 0xc1n, members: [member(1), ...others] };
  };
  assert.equal(mayForceAgain({ ...former(learner), isChanging: true }, [{ id: 3n }]), true);
  assert.equal(mayForceAgain(former(member(2), learner), [{ id: 1n }, { id: 3n }]), true);
  assert.equal(mayForceAgain(former(member(2)), [{ id: 1n }, { id: 2n }]), false);
  assert.equal(mayForceAgain({ ...former(member(2)), isChanging: true }, []), false);
  assert.equal(mayForceAgain(former(member(2), member(3)), []), false);
});
