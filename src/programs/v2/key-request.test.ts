import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../base/sliced.ts";
import { parseForms, unescape } from "./key-request.ts";
import { errorText, requestOf } from "./testing/tree.ts";

const parsing = (...forms: string[]) => parseForms(forms.map((form) => Buffer.from(form)));
const parse = (...forms: string[]) => Object.fromEntries(inOneGo(parsing(...forms)));

test("the method and the conditions choose the action", () => {
  for (const [action, requests] of Object.entries({
    get: ["GET /a?prevIndex=1", "HEAD /a"],
    set: ["PUT /a", "PUT /a?prevIndex=0"],
    create: ["POST /a?prevExist=true", "PUT /a?prevExist=false&prevValue=1"],
    update: ["PUT /a?prevExist=true"],
    compareAndSwap: ["PUT /a?prevExist=true&prevValue=1", "PUT /a?prevIndex=1"],
    delete: ["DELETE /a?prevExist=false"],
    compareAndDelete: ["DELETE /a?prevValue=1", "DELETE /a?prevIndex=1"],
  })) {
    for (const request of requests) assert.equal(requestOf(request).action, action, request);
  }
});

test("each flag takes Go's spellings and no others, and is off by default", () => {
  for (const name of [
    "dir",
    "recursive",
    "quorum",
    "wait",
    "stream",
    "refresh",
    "noValueOnSuccess",
  ]) {
    const flagsOn = (text: string): string[] =>
      Object.entries(requestOf(`GET /a?ttl=1&${name}=${text}`)).flatMap(([key, value]) =>
        value === true ? key : [],
      );
    for (const text of ["1", "t", "T", "true", "True", "TRUE"])
      assert.deepEqual(flagsOn(text), [name]);
    for (const text of ["0", "f", "F", "false", "False", "FALSE"])
      assert.deepEqual(flagsOn(text), []);
    for (const text of ["", "10", "01", "tRUE"])
      assert.throws(() => flagsOn(text), { errorCode: 209 });
  }
  assert.equal(requestOf("GET /a?wait=true&quorum=true").wait, false);
});

test("numbers have 64 bits, an empty TTL is none, and a TTL is at most 100 years", () => {
  const { prevIndex, waitIndex } = requestOf(`GET /a?prevIndex=00${2n ** 64n - 1n}&waitIndex=105`);
  assert.equal(prevIndex, 2n ** 64n - 1n);
  assert.equal(waitIndex, 105);
  const ttls = ["", "0", "9999999999"].map((ttl) => requestOf(`PUT /a?ttl=${ttl}`).ttl);
  assert.deepEqual(ttls, [null, 0, 3_153_600_000]);
});

test("invalid parameters get etcd's errors, in etcd's order", () => {
  const faults = Object.entries({
    [`prevIndex=${2n ** 64n}`]: '203 invalid value for "prevIndex"',
    "waitIndex=1x": '203 invalid value for "waitIndex"',
    "sorted=x": '209 invalid value for "sorted"',
    "wait=true": '209 "wait" can only be used with GET requests',
    "prevValue=": '201 "prevValue" cannot be empty',
    "ttl=-1": '202 invalid value for "ttl"',
    "prevExist=": "209 invalid value for prevExist",
    "refresh=x": "209 invalid value for refresh",
    "value=1": "211 A value was provided on a refresh",
    "refresh=true": "212 No TTL value set",
    "": "209 a key can have at most 100 path elements",
  });
  let request = `PUT ${"/a".repeat(101)}?`;
  for (const [parameter, expected] of faults.reverse()) {
    request += `&${parameter}`;
    assert.throws(
      () => requestOf(request),
      (error) => errorText(error) === expected,
    );
  }
});

test("the first value of a parameter counts, and a plus is a space only in a form", () => {
  const form = parse("a=1+%2b%fF=&a=2&%62", "a=3&c=&=4");
  assert.deepEqual(form, { a: "1 +\xff=", b: "", c: "", "": "4" });
  assert.equal(unescape("/\xff+%2541"), "/\xff+%41");
  assert.deepEqual(Object.values(parse(`${"n".repeat(32)}=1&${"n".repeat(33)}=2&`)), ["1"]);
});

test("a malformed form, or one with over 10,000 parameters, is refused", () => {
  assert.deepEqual(parse("a&".repeat(10_000)), { a: "" });
  for (const [form, cause] of Object.entries({
    "a=%4": 'invalid URL escape "%4"',
    "a%g11": 'invalid URL escape "%g1"',
    "a=1;b=2": "invalid semicolon separator in query",
    ["&".repeat(10_001)]: "too many parameters",
  })) {
    assert.throws(() => parse(form), { errorCode: 210, cause });
  }
});

test("parsing pauses after 32 KiB or 16 parameters, also within an escape", () => {
  const long = `a=${"%41".repeat(30_000)}`;
  assert.equal([...parsing(long)].length, 2);
  assert.equal([...parsing("a&".repeat(50))].length, 3);
  assert.ok(parse(long)["a"] === "A".repeat(30_000));
});
