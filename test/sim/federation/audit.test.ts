import assert from "node:assert/strict";
import { test } from "node:test";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import * as fed from "../../../src/proto/gen/federationpb.ts";
import { encodePeerMessageToBytes } from "../../../src/proto/gen/skeinpb.ts";
import { AuditLog } from "../../../src/rpc/audit/audit-log.ts";
import { auditRig, parseLines } from "../../../src/rpc/testing/audit-rig.ts";
import { Calls } from "./calls.ts";
import { enableAuth, logIn } from "./setup.ts";
import { FederationWorld } from "./world.ts";

function forward(valueBytes: number): fed.Request["request"] {
  const put = {
    ...etcd.createPutRequest(),
    key: Buffer.from("k"),
    value: Buffer.alloc(valueBytes),
  };
  const entry = etcd.encodeInternalRaftRequestToBytes({
    ...etcd.createInternalRaftRequest(),
    header: { ...etcd.createRequestHeader(), username: "claimed" },
    request: { case: "put", value: put },
  });
  return { case: "forward", value: { requests: [entry] } };
}

test("the audit log lists forwarded users only for a caller with the root role", () => {
  const world = new FederationWorld(1);
  const calls = new Calls(world);
  const host = world.add("east", 1).hosts[0]!;
  world.start([host]);
  calls.put(host, "a", "1");
  const { dispatcher, replica } = host.member!;
  const rig = auditRig(world.clock);
  const isAuthEnabled = (): boolean => replica.authStore.isEnabled;
  dispatcher.intercept(new AuditLog(rig, rig.file, { fileBytes: 0, isAuthEnabled }));
  const isBelieved = (request: fed.Request["request"]): boolean => {
    const payload = fed.encodeRequestToBytes({ ...fed.createRequest(), request });
    const before = rig.file.text.length;
    calls.federation(host, "Peer", encodePeerMessageToBytes({ payload }));
    world.clock.runFor(100);
    const text = rig.file.text.slice(before);
    assert.equal(parseLines(text).at(-1)!["method"], "skeinpb.Federation/Peer");
    return text.includes("claimed");
  };
  const requests = [forward(1), forward(2000)];
  assert.deepEqual(requests.map(isBelieved), [false, false], "without authentication");
  enableAuth(calls, host);
  requests.push({ case: "join", value: { ...fed.createSite(), name: "claimed" } });
  for (const caller of ["nobody", "forger", "app", "root"]) {
    if (caller === "forger") calls.token = "forged.1";
    else if (caller !== "nobody") logIn(calls, host, caller);
    for (const request of requests) assert.equal(isBelieved(request), caller === "root", caller);
  }
});
