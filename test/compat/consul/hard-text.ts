// Hard text, raw and escaped, gets the same answers from Consul and from `skein consul`.
import assert from "node:assert/strict";
import {
  around,
  HARD_TEXT,
  HIGH_TEXT,
  isValidText,
  percentEscaped,
} from "../../../src/base/testing/hard-text.ts";
import { sendRaw } from "../raw-bytes.ts";
import { startConsul, startOracle } from "./servers.ts";

/** Sends one request to both servers, and returns the body of their equal answers. */
type Same = (line: string, body?: string) => Promise<string>;

/** Go replaces each invalid byte on its own, and escapes some characters in JSON. */
function shown(line: string, body: string): string {
  if (line.endsWith("?raw") || !body.startsWith("[")) return body.replace(/\n$/, "");
  const items: unknown[] = JSON.parse(Buffer.from(body, "latin1").toString());
  const kept = ["Key", "Value", "ServiceID", "ServiceName", "ServiceTags"];
  return JSON.stringify(items, kept).replace(/\ufffd+/g, "\ufffd");
}

async function keys(same: Same, bytes: string, written: string): Promise<void> {
  const key = `kv/k${around(written)}z`;
  await same(`PUT /v1/${key}`, around(bytes));
  assert.equal(
    await same(`GET /v1/kv/k${percentEscaped(around(bytes))}z?raw`),
    shown("?raw", around(bytes)),
  );
  await same(`GET /v1/${key}`);
  await same(`GET /v1/kv/k?keys&separator=${written}y`);
  await same(`DELETE /v1/${key}`);
}

async function services(same: Same, bytes: string): Promise<void> {
  const word = around(bytes);
  const Service = { ID: word, Service: "s", Tags: [word] };
  await same("PUT /v1/catalog/register", JSON.stringify({ Node: "n", Address: "a", Service }));
  for (const tag of [word, percentEscaped(word)]) {
    assert.match(await same(`GET /v1/catalog/service/s?tag=${tag}`), /ServiceID/);
  }
  await same("PUT /v1/catalog/deregister", JSON.stringify({ Node: "n", ServiceID: word }));
}

/** Compares a new Consul with a new `skein consul` on the cluster at `endpoints`. */
export async function compareHardText(endpoints: readonly string[]): Promise<void> {
  // By default, Consul refuses some keys that we store.
  using oracle = await startOracle("disable_http_unprintable_char_filter=true");
  using ours = await startConsul(endpoints, "--prefix=hard", "--registry-prefix=hard-registry");
  const same: Same = async (line, body) => {
    const [wanted, got] = await Promise.all(
      [oracle, ours].map(({ http }) => sendRaw(http.address, line, body)),
    );
    assert.equal(got.status, wanted.status, JSON.stringify([line, wanted.body, got.body]));
    assert.equal(shown(line, got.body), shown(line, wanted.body), JSON.stringify(line));
    return shown(line, got.body);
  };
  for (const bytes of HIGH_TEXT) await keys(same, bytes, bytes);
  // Consul's index ends a key at a zero byte.
  for (const bytes of HARD_TEXT.filter((each) => each !== "\0"))
    await keys(same, bytes, percentEscaped(bytes));
  for (const bytes of HIGH_TEXT.filter(isValidText)) await services(same, bytes);
}
