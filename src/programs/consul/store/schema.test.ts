import assert from "node:assert/strict";
import { test } from "node:test";
import { integer, strictStruct, struct, text } from "./schema.ts";

const FIELDS = { ServiceID: text, Port: integer };

test("the last spelling of a field counts, and the record has the declared order", () => {
  const record = struct(FIELDS)({ port: 1, ServiceID: "a", service_id: "b", Other: 1 }, "body");
  assert.equal(JSON.stringify(record), '{"ServiceID":"b","Port":1}');
});

test("records share no fields, and a missing field is zero", () => {
  const decode = struct(FIELDS);
  const first = decode({ Port: 1 }, "body");
  assert.deepEqual(decode(null, "body"), { ServiceID: "", Port: 0 });
  assert.deepEqual(first, { ServiceID: "", Port: 1 });
});

test("a strict struct refuses only unknown fields that have a value", () => {
  const decode = strictStruct(FIELDS, ["Token"]);
  assert.equal(decode({ SERVICE_ID: "a", token: "t", Other: "" }, "body").ServiceID, "a");
  assert.throws(() => decode({ Other: 1 }, "body"), /unknown field "Other"/);
});
