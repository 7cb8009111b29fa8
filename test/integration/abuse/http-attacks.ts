// The attacks on the v2 API and on metad, their data, and their legitimate clients.
import assert from "node:assert/strict";
import type { Attack } from "./attacks.ts";
import { type Fixture, PASSWORD } from "./fixture.ts";

/** JSON needs six characters for this byte, so 70 such values exceed the longest string. */
const COSTLY_VALUE = "\x01".repeat(1_400_000);
const COSTLY_VALUES = 70;
const SMALL_VALUES = 10_000;
const FORM = "application/x-www-form-urlencoded";

/** Stores the directories `large`, `medium` and `many` with `put`. */
async function fill(fixture: Fixture, put: (path: string, value: string) => object): Promise<void> {
  for (let at = 0; at < COSTLY_VALUES; at++) {
    await fixture.asRoot("Put", put(`large/${at}`, COSTLY_VALUE));
    if (at < 5) await fixture.asRoot("Put", put(`medium/${at}`, COSTLY_VALUE));
  }
  for (let from = 0; from < SMALL_VALUES; from += 125) {
    const op = (_: unknown, at: number) => ({ request_put: put(`many/${from + at}`, "v") });
    await fixture.asRoot("Txn", { success: Array.from({ length: 125 }, op) });
  }
}

const entry = (key: string, value: string) => ({ key: btoa(key), value: btoa(value) });

/** Creates the v2 directory `/a`, which the read-only user may read. */
export async function fillV2(fixture: Fixture): Promise<void> {
  const root = "/skein/v2/keys/a";
  for (const name of ["", "/large", "/medium", "/many"]) {
    await fixture.asRoot("Put", entry(`${root}${name}/`, "dir - - -\n"));
  }
  await fill(fixture, (path, value) => entry(`${root}/${path}/`, `file set - -\n${value}`));
  const perm = { key: btoa(`${root}/`), range_end: btoa(`${root}0`) };
  await fixture.asRoot("RoleGrantPermission", { name: "reader", perm });
}

/** Creates metadata that this host may read, and a mapping that repeats it 500 times. */
export async function fillMetad(fixture: Fixture): Promise<void> {
  await fill(fixture, (path, value) => entry(`/m/${path}`, value));
  for (let at = 0; at < 500; at++) {
    await fixture.asRoot("Put", entry(`/_metad/mapping/default/127.0.0.1/${at}`, "/"));
  }
}

async function served(port: number, target: string, init: RequestInit = {}): Promise<void> {
  const authorization = `Basic ${btoa(`root:${PASSWORD}`)}`;
  const headers = { authorization, "content-type": FORM, connection: "close" };
  const response = await fetch(`http://127.0.0.1:${port}${target}`, { ...init, headers });
  const text = await response.text();
  assert.ok(response.ok, `${target}: ${text.slice(0, 300)}`);
}

/** Root writes a large value with a TTL, and lists a directory. */
export async function probeV2(port: number): Promise<void> {
  await served(port, "/v2/keys/root?ttl=600", {
    method: "PUT",
    body: "value=".padEnd(150_000, "v"),
  });
  await served(port, "/v2/keys/a/many");
}

/** A host reads one value. */
export function probeMetad(port: number): Promise<void> {
  return served(port, "/many/1");
}

/** Sends `line`, such as `GET /a`, on `count` connections, and reads no reply. */
function flood(
  needs: `/${string}`,
  name: string,
  count: number,
  line: string,
  extra: { body?: () => string; header?: string } = {},
): Attack {
  const run: Attack["run"] = (attacker) => {
    const body = extra.body?.() ?? "";
    const head = [
      `${line} HTTP/1.1`,
      "Host: 127.0.0.1",
      `Content-Type: ${FORM}`,
      `Content-Length: ${body.length}`,
    ];
    if (attacker.token !== "") head.push(`Authorization: Basic ${btoa(`reader:${PASSWORD}`)}`);
    if (extra.header !== undefined) head.push(extra.header);
    return attacker.flood(count, Buffer.from(`${head.join("\r\n")}\r\n\r\n${body}`));
  };
  return { name, needs, run };
}

const V2 = "/v2/keys";
const METAD = "/many/1";
const MANAGEMENT = "/v1/rule";
const form = (
  name: string,
  count: number,
  start: string,
  unit: string,
  bytes = 10_200_000,
): Attack =>
  flood(V2, `v2 ${name}`, count, "PUT /v2/keys/a/many/1", {
    body: () => start + unit.repeat(bytes / unit.length),
  });

export const HTTP_ATTACKS: readonly Attack[] = [
  form("escapes", 12, "value=", "%41"),
  form("plus signs", 12, "value=", "+"),
  form("parameters", 12, "", "%41=%41&"),
  form("a value in the error", 12, "prevValue=", "\x01"),
  form("medium forms", 2000, "value=", "%41", 150_000),
  flood(V2, "v2 deep paths", 500, `PUT /v2/keys/a${"/".padEnd(70, "x").repeat(99)}`),
  flood(V2, "v2 large listings", 40, "GET /v2/keys/a/large"),
  flood(V2, "v2 medium listings", 120, "GET /v2/keys/a/medium"),
  flood(V2, "v2 long listings", 300, "GET /v2/keys/a/many"),
  flood(V2, "v2 large values", 600, "GET /v2/keys/a/large/1"),
  flood(V2, "v2 watches", 9000, "GET /v2/keys/a?wait=true&recursive=true"),
  flood(V2, "v2 members", 12, "POST /v2/members", { body: () => "[".repeat(10_000_000) }),
  ...["text/plain", "application/json", "application/yaml"].flatMap((type) =>
    ["large", "many"].map((name) =>
      flood(METAD, `metad ${name} as ${type}`, 100, `GET /${name}`, { header: `Accept: ${type}` }),
    ),
  ),
  flood(METAD, "metad mappings", 5, "GET /self"),
  flood(METAD, "metad large waits", 100, "GET /large?wait=true"),
  flood(METAD, "metad many waits", 9000, "GET /many/1?wait=true"),
  flood(MANAGEMENT, "metad all data", 100, "GET /v1/data", { header: "Accept: application/json" }),
  flood(MANAGEMENT, "metad large bodies", 100, "PUT /v1/data/x", {
    body: () => `[${"[],".repeat(500_000)}0]`,
  }),
];
