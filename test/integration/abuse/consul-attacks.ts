// The attacks on both ports of `skein consul`, its data, and its legitimate clients.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import dgram from "node:dgram";
import { Resolver } from "node:dns/promises";
import * as dns from "dns-packet";
import type { Attack } from "./attacks.ts";
import { type Fixture, PASSWORD } from "./fixture.ts";

/** Their addresses fit only into a response by TCP. */
const INSTANCES = 1000;
const DATAGRAMS = 30_000;

/** Creates keys and a service, which the read-only user may read. */
export async function fillConsul(fixture: Fixture): Promise<void> {
  const entry = (key: string, value: unknown) => ({
    key: btoa(`consul/${key}`),
    value: btoa(JSON.stringify(value)),
  });
  await fixture.asRoot("Put", entry("state/nodes/n", { Node: "n", Address: "10.0.0.1" }));
  for (let at = 0; at < 20; at++)
    await fixture.asRoot("Put", entry(`kv/a/large/${at}`, "v".repeat(500_000)));
  const all = Array.from({ length: INSTANCES }, (_, at) => [
    entry(`state/services/n/${at}`, {
      Node: "n",
      ID: `${at}`,
      Service: "web",
      Address: `10.1.${at >> 8}.${at & 255}`,
    }),
    ...[0, 1, 2, 3].map((each) => entry(`kv/a/many/${at}-${each}`, "v")),
  ]).flat();
  while (all.length > 0)
    await fixture.asRoot("Txn", {
      success: all.splice(0, 125).map((request_put) => ({ request_put })),
    });
  for (const dir of ["consul/kv/a", "consul/services/web"]) {
    await fixture.asRoot("RoleGrantPermission", {
      name: "reader",
      perm: { key: btoa(`${dir}/`), range_end: btoa(`${dir}0`) },
    });
  }
}

function resolverAt(port: number, options = {}): Resolver {
  const resolver = new Resolver(options);
  resolver.setServers([`127.0.0.1:${port}`]);
  // DNS has no login, so only its address tells this client from the attacker.
  resolver.setLocalAddress("127.0.0.2");
  return resolver;
}

/** True if `port` is the DNS port. */
export async function servesDns(port: number): Promise<boolean> {
  return (
    (
      await resolverAt(port, { timeout: 500, tries: 2 })
        .resolve4("n.node.consul")
        .catch(() => [])
    ).length > 0
  );
}

/** Root writes a large value and lists a service. A client resolves that by UDP and then TCP. */
export async function probeConsul(port: number, log: string): Promise<void> {
  const headers = { "x-consul-token": `root:${PASSWORD}`, connection: "close" };
  for (const [path, init] of [
    ["kv/root", { method: "PUT", body: randomBytes(150_000) }],
    ["health/service/web", {}],
  ] as const) {
    const response = await fetch(`http://127.0.0.1:${port}/v1/${path}`, { ...init, headers });
    assert.equal(response.status, 200, (await response.text()).slice(0, 300));
  }
  const resolver = resolverAt(Number(/"dns":"[\d.]+:(\d+)/.exec(log)![1]));
  assert.equal((await resolver.resolveSrv("web.service.consul")).length, INSTANCES);
}

/** Sends `line`, such as `GET kv/a`, on `count` connections, and reads no reply. */
function http(name: string, count: number, line: string, body = (): string => ""): Attack {
  const run: Attack["run"] = (attacker) => {
    const token = attacker.token === "" ? "" : `reader:${PASSWORD}`;
    const text = body();
    const head = [
      `${line.replace(" ", " /v1/")} HTTP/1.1`,
      "Host: 127.0.0.1",
      `X-Consul-Token: ${token}`,
      `Content-Length: ${text.length}`,
    ];
    return attacker.flood(count, Buffer.from(`${head.join("\r\n")}\r\n\r\n${text}`));
  };
  return { name: `consul ${name}`, needs: "/v1/status/leader", isSlow: count > 2000, run };
}

function udp(name: string, datagram: (at: number) => Buffer): Attack {
  const run: Attack["run"] = async ({ port }) => {
    await using socket = dgram.createSocket("udp4");
    for (let at = 0; at < DATAGRAMS; at++) {
      await new Promise((resolve) => socket.send(datagram(at), port, "127.0.0.1", resolve));
    }
  };
  return { name: `DNS ${name}`, needs: "DNS", run };
}

function tcp(name: string, count: number, bytes: Buffer): Attack {
  return { name: `DNS ${name}`, needs: "DNS", run: (attacker) => attacker.flood(count, bytes) };
}

const queryFor = (name: string): dns.Packet => ({
  questions: [{ name: `${name}.service.consul`, type: "SRV" }],
  additionals: [{ name: ".", type: "OPT", udpPayloadSize: 65_000 } as dns.OptAnswer],
});
const QUERY = dns.encode(queryFor("web"));
const FRAMED = dns.streamEncode(queryFor("web"));
const txn = (count: number, Verb: string, Key: string) => () =>
  JSON.stringify(Array.from({ length: count }, () => ({ KV: { Verb, Key } })));

export const CONSUL_ATTACKS: readonly Attack[] = [
  http("large listings", 100, "GET kv/a/large?recurse"),
  http("long listings", 300, "GET kv/?keys"),
  http("large values", 1000, "GET kv/a/large/1"),
  http("raw values", 1000, "GET kv/a/large/1?raw"),
  http("instances", 300, "GET health/service/web"),
  http("filters", 100, `GET health/service/web?filter=${"Node.ID==x+or+".repeat(60)}Node.ID==b`),
  http("blocking queries", 9000, "GET kv/a/?recurse&index=999999999"),
  http("waits for instances", 9000, "GET health/service/web?index=999999999"),
  http("uploads", 600, "PUT kv/a/k", () => "v".repeat(500_000)),
  http("deep bodies", 100, "PUT txn", () => "[".repeat(250_000) + "]".repeat(250_000)),
  http("large transactions", 100, "PUT txn", txn(64, "get-tree", "a/large")),
  http("long transactions", 300, "PUT txn", txn(2, "get-tree", "a/many")),
  http("registrations", 1000, "PUT agent/service/register", () => '{"Name":"web"}'),
  udp("large answers", () => QUERY),
  udp("unknown tags", (at) => dns.encode(queryFor(`${at}.web`))),
  udp("random bytes", (at) =>
    Buffer.concat([QUERY.subarray(0, at % QUERY.length), randomBytes(at % 1100)]),
  ),
  tcp("unread answers", 600, Buffer.alloc(2000 * FRAMED.length, FRAMED)),
  tcp("incomplete queries", 2000, FRAMED.subarray(0, -1)),
];
