import assert from "node:assert/strict";
import { test } from "node:test";
import {
  AGENT_SERVICE_BODY,
  CATALOG_CHECK_BODY,
  CATALOG_SERVICE_BODY,
  SINGLE_CHECK_BODY,
} from "./definitions.ts";

const PROBE = { HTTP: "http://h", Interval: "1s", tls_skip_verify: true };
const INSTANCE = { ID: "i", Port: 1, Tags: ["x"], Weights: { Passing: 2, Warning: 1 } };

test("each misspelt field is refused, at every depth, and so is each internal field", () => {
  for (const [decode, body] of [
    [AGENT_SERVICE_BODY, { ...INSTANCE, Name: "web", Check: PROBE, Checks: [{ TTL: "1s" }] }],
    [SINGLE_CHECK_BODY, { ...PROBE, Name: "c", ServiceID: "i" }],
    [CATALOG_SERVICE_BODY, { ...INSTANCE, Service: "web", ModifyIndex: 7 }],
    [CATALOG_CHECK_BODY, { Name: "c", Status: "passing", Definition: PROBE }],
  ] as const) {
    decode({ ...body, FieldOfANewerClient: "" }, "");
    const json = JSON.stringify(body);
    for (const { index } of json.matchAll(/":/g))
      assert.throws(
        () => decode(JSON.parse(`${json.slice(0, index)}x${json.slice(index)}`), ""),
        /unknown field/,
      );
    for (const field of [{ IsLocal: true }, { is_from_file: true }, { Owner: "root" }])
      assert.throws(() => decode({ ...body, ...field }, ""), /unknown field/);
  }
});

test("only a check without any value counts as no check", () => {
  const checksOf = (Check: object) => AGENT_SERVICE_BODY({ Name: "web", Check }, "").checks;
  assert.deepEqual(checksOf({ TTL: "", Header: {}, Args: null }), []);
  assert.throws(() => checksOf({ Header: { A: ["b"] } }), /Invalid check/);
});

test("the fields of current Consul are accepted, and the default of Ports is the port", () => {
  const Ports = [
    { Name: "admin", Port: 81, Default: false },
    { Name: "web", Port: 80, Default: true },
  ];
  const Check = { TCP: "h:1", tcp_use_tls: true, H2PingUseTLS: true, Interval: "1s" };
  const { service, checks } = AGENT_SERVICE_BODY({ Name: "a", Ports, Check }, "");
  assert.equal(service.Port, 80);
  assert.deepEqual(service.Ports, Ports);
  assert.equal(checks[0].Definition!.TCPUseTLS, true);
  assert.deepEqual(CATALOG_SERVICE_BODY({ Service: "a", Port: 80, Ports }, ""), service);
  assert.equal(CATALOG_SERVICE_BODY({ Port: 1, Ports: [] }, "").Port, 1);
  assert.equal(CATALOG_SERVICE_BODY({ socket_path: "/s" }, "").SocketPath, "/s");
  for (const fields of [
    { Ports, Port: 81 },
    { Ports: [Ports[0]] },
    { Ports: [Ports[1], { ...Ports[0], Default: true }] },
    { Ports: [Ports[1], { ...Ports[0], Name: "web" }] },
    { Ports: [Ports[1], { ...Ports[0], Name: " " }] },
    { Ports: [Ports[1], { ...Ports[0], Port: 0 }] },
    { Ports: [Ports[1], { ...Ports[0], Port: 65_536 }] },
  ]) {
    assert.throws(() => CATALOG_SERVICE_BODY(fields, ""), /Invalid Ports/);
  }
});
