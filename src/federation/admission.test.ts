import assert from "node:assert/strict";
import { test } from "node:test";
import * as etcd from "../proto/gen/etcdserverpb.ts";
import type { KeySpaceHost } from "../replica/key-space/host.ts";
import { refusalOf } from "./admission.ts";

type Request = etcd.InternalRaftRequest["request"];

const PUT: Request = { case: "put", value: etcd.createPutRequest() };
const REVOKE: Request = { case: "leaseRevoke", value: etcd.createLeaseRevokeRequest() };
const alarm = (action: number): Request => ({
  case: "alarm",
  value: { ...etcd.createAlarmRequest(), action },
});

/**
 * What a primary demands of a forwarded request whose login is from `authRevision`. Its users have
 * the revision 9, and the last password was changed at revision 5.
 */
function demandOf(request: Request, authRevision: number, isEnabled = true): string {
  const checkCurrent = (login: { authRevision: number }, needsRoot: boolean): string => {
    if (login.authRevision !== 9) return "a new login";
    return needsRoot ? "root" : "a user";
  };
  const host = {
    authStore: { isEnabled, revision: 9, loginsRevision: 5 },
    authorizer: { checkCurrent },
    storage: { quota: { disk: { isShort: false } } },
    service: { access: { refuse: (message: string) => ({ message }) }, prefixQuota: null },
  };
  const header = { ...etcd.createRequestHeader(), username: "ann", authRevision };
  const entry = { ...etcd.createInternalRaftRequest(), header, request };
  const data = etcd.encodeInternalRaftRequestToBytes(entry);
  return refusalOf(host as unknown as KeySpaceHost, data)?.message ?? "nothing";
}

test("a forwarded request needs a login from after the last change of a password", () => {
  const requests: Request[] = [
    REVOKE,
    { case: "authDisable", value: {} },
    { case: "authUserGrantRole", value: { user: "ann", role: "root" } },
  ];
  for (const request of requests) {
    assert.equal(demandOf(request, 4), "a new login");
    assert.equal(demandOf(request, 5), "a user", "a later change of a role ends no login");
    assert.equal(demandOf(request, 0, false), "nothing");
  }
  assert.equal(demandOf(PUT, 4), "nothing", "apply checks the revision of a put");
});

test("a forwarded compaction or change of an alarm needs the root role", () => {
  const { GET, ACTIVATE, DEACTIVATE } = etcd.AlarmRequestAlarmAction;
  assert.equal(demandOf({ case: "compaction", value: etcd.createCompactionRequest() }, 9), "root");
  assert.equal(demandOf(alarm(ACTIVATE), 9), "root");
  assert.equal(demandOf(alarm(DEACTIVATE), 9), "root");
  assert.equal(demandOf(alarm(GET), 9), "a user");
});
