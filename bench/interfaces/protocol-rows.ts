/** The rows of the other protocols: JSON, v2, Consul and ZooKeeper. */
import assert from "node:assert/strict";
import dgram from "node:dgram";
import { once } from "node:events";
import * as dns from "dns-packet";
import { startOracle as startConsul, unreservedPort } from "../../test/compat/consul/servers.ts";
import { WireClient } from "../../test/compat/zookeeper/client.ts";
import { startOracle as startZooKeeper } from "../../test/compat/zookeeper/servers.ts";
import { ConsulHttp } from "../../test/integration/consul/http.ts";
import { eventually, until } from "../../test/until.ts";
import { checkListing, keyOf, repeat } from "./data.ts";
import { oracle, PREFIX, type Row, type Stage } from "./stage.ts";

const IN_FLIGHT = 16;
const PIPELINED = 256;
const VALUE = "v".repeat(256);
const LISTS = 10;
const INSTANCES_PER_SERVICE = 10;
const LOCK_TTL_SECONDS = 600;

/** The parsed answer to an HTTP request, which must succeed. */
async function request(url: string, method = "GET", body?: string | URLSearchParams) {
  const response = await fetch(`http://${url}`, { method, body: body ?? null });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${url}: ${response.status} ${text}`);
  return JSON.parse(text);
}

function post(address: string, method: string, body: object) {
  return request(`${address}/v3/${method}`, "POST", JSON.stringify(body));
}

/** A key-value API. Keys are those of `keyOf`, and each value is `VALUE`. */
interface Store {
  put(key: string): Promise<unknown>;
  get(key: string): Promise<string>;
  /** All keys, in order. */
  list(): Promise<string[]>;
}

async function jsonGateway(stage: Stage): Promise<Store> {
  const { address } = await stage.member();
  const all = { key: btoa(PREFIX), range_end: btoa(`${PREFIX}~`) };
  const range = async (body: object): Promise<{ key: string; value: string }[]> =>
    (await post(address, "kv/range", body)).kvs;
  return {
    put: (key) => post(address, "kv/put", { key: btoa(key), value: btoa(VALUE) }),
    get: async (key) => atob((await range({ key: btoa(key) }))[0]!.value),
    list: async () => (await range(all)).map(({ key }) => atob(key)),
  };
}

async function v2(stage: Stage): Promise<Store> {
  const address = stage.isSkein
    ? await stage.proxy(await stage.member(), ["v2-proxy"])
    : (await stage.member({ command: [oracle("etcd", "3.5")], flags: ["--enable-v2"] })).address;
  const url = `${address}/v2/keys/`;
  return {
    put: (key) => request(url + key, "PUT", new URLSearchParams({ value: VALUE })),
    get: async (key) => (await request(url + key)).node.value,
    list: async () =>
      (await request(`${url}${PREFIX}?sorted=true`)).node.nodes.map((n: { key: string }) => n.key),
  };
}

async function consul(stage: Stage): Promise<{ http: ConsulHttp; dnsPort: number }> {
  if (!stage.isSkein) {
    const server = stage.use(await startConsul("disable_update_check=true"));
    stage.pids.add(server.program.child.pid!);
    return server;
  }
  const dnsPort = await unreservedPort();
  const args = ["consul", "--node=a", `--dns-addr=127.0.0.1:${dnsPort}`];
  const http = new ConsulHttp(await stage.proxy(await stage.member(), args, "--http-addr"));
  await until(async () => (await http.send("GET catalog/services")).status === 200);
  return { http, dnsPort };
}

async function consulKv(stage: Stage): Promise<Store> {
  const { http } = await consul(stage);
  return {
    put: (key) => http.ok(`PUT kv/${key}`, VALUE),
    get: async (key) => atob((await http.ok(`GET kv/${key}`))[0].Value),
    list: async () =>
      (await http.ok(`GET kv/${PREFIX}?recurse`)).map((n: { Key: string }) => n.Key),
  };
}

async function zooKeeper(stage: Stage): Promise<Store> {
  let port: number;
  if (stage.isSkein) {
    port = Number((await stage.proxy(await stage.member(), ["zookeeper"])).split(":")[1]);
  } else {
    // This is the heap that ZooKeeper's start script gives it.
    const server = stage.use(await startZooKeeper(stage.dir, ["forceSync=yes"], ["-Xmx1000m"]));
    stage.pids.add(server.program.child.pid!);
    port = server.port;
  }
  // Skein closes connections until it has reached its member.
  const client = stage.use(await eventually(() => WireClient.connect(port)));
  const parent = `/${PREFIX.slice(0, -1)}`;
  await client.ok({ op: "create", path: parent });
  return {
    put: (key) => client.ok({ op: "create", path: `/${key}`, data: VALUE }),
    get: async (key) => (await client.ok({ op: "getData", path: `/${key}` })).data!,
    list: async () =>
      (await client.ok({ op: "getChildren", path: parent }))
        .names!.map((name) => PREFIX + name)
        .toSorted(),
  };
}

/** The rows for puts, gets and lists of one API. */
function storeRows(
  name: string,
  peer: string,
  size: number,
  open: (stage: Stage) => Promise<Store>,
  inFlight = IN_FLIGHT,
): Row[] {
  const fill = (store: Store, keys: number) => repeat(keys, inFlight, (at) => store.put(keyOf(at)));
  const filled = async (stage: Stage, keys: number): Promise<Store> => {
    const store = await open(stage);
    await fill(store, keys);
    await stage.settle();
    return store;
  };
  const put: Row["run"] = async (stage, keys) => {
    const store = await open(stage);
    await stage.write(() => fill(store, keys));
    checkListing((await store.list()).join(), keys);
  };
  const get: Row["run"] = async (stage, keys) => {
    const store = await filled(stage, keys);
    const values = await stage.read(() => repeat(keys, inFlight, (at) => store.get(keyOf(at))));
    assert.deepEqual(new Set(values), new Set([VALUE]));
  };
  const list: Row["run"] = async (stage, keys) => {
    const store = await filled(stage, keys);
    const lists = await stage.read(() => repeat(LISTS, 1, () => store.list()));
    for (const each of lists) checkListing(each.join(), keys);
  };
  return [
    { name: `${name}-put`, peer, size, unit: "keys", run: put },
    { name: `${name}-get`, peer, size, unit: "keys", run: get },
    { name: `${name}-list`, peer, size, unit: `keys, ${LISTS} times`, run: list },
  ];
}

async function loneCreates(stage: Stage, keys: number): Promise<void> {
  const store = await zooKeeper(stage);
  await stage.write(() => repeat(keys, 1, (at) => store.put(keyOf(at))));
  checkListing((await store.list()).join(), keys);
}

/** Contenders take turns with one lock of the server's lock service. */
async function locks(stage: Stage, turns: number): Promise<void> {
  const { address } = await stage.member();
  const grant = () => post(address, "lease/grant", { TTL: LOCK_TTL_SECONDS });
  const leases = await repeat(IN_FLIGHT, 1, grant);
  let counter = 0;
  await stage.write(() =>
    repeat(turns, IN_FLIGHT, async () => {
      const lease = leases.pop();
      const { key } = await post(address, "lock/lock", { name: btoa("lock"), lease: lease.ID });
      // Two holders at once would lose an increment.
      const before = counter;
      await post(address, "kv/range", { key });
      counter = before + 1;
      await post(address, "lock/unlock", { key });
      leases.push(lease);
    }),
  );
  assert.equal(counter, turns);
}

/** Registers `count` instances, and measures either that or as many DNS queries. */
function catalog(measured: "register" | "dns"): Row["run"] {
  return async (stage, count) => {
    const { http, dnsPort } = await consul(stage);
    const services = Math.ceil(count / INSTANCES_PER_SERVICE);
    const register = () =>
      repeat(services * INSTANCES_PER_SERVICE, IN_FLIGHT, (at) => {
        const ID = `i${at}`;
        const Address = `10.1.${at >> 8}.${at & 255}`;
        return http.ok("PUT catalog/register", {
          Node: `n${Math.floor(at / INSTANCES_PER_SERVICE)}`,
          Address: "10.0.0.1",
          Service: { ID, Service: `s${at % services}`, Address, Port: 8080 },
          Check: { Name: ID, ServiceID: ID, Status: "passing" },
        });
      });
    const additionals = [{ name: ".", type: "OPT", udpPayloadSize: 4096 } as dns.OptAnswer];
    const resolve = (queries: number) =>
      repeat(queries, IN_FLIGHT, async (at) => {
        await using socket = dgram.createSocket("udp4");
        const name = `s${at % services}.service.consul`;
        const query = dns.encode({ questions: [{ name, type: "SRV" }], additionals });
        socket.send(query, dnsPort, "127.0.0.1");
        const [response] = await once(socket, "message", { signal: AbortSignal.timeout(10_000) });
        assert.equal(dns.decode(response).answers!.length, INSTANCES_PER_SERVICE);
      });
    await (measured === "register" ? stage.write(register) : register().then(() => stage.settle()));
    await (measured === "dns" ? stage.read(() => resolve(count)) : resolve(services));
  };
}

const CONSUL = "Consul 1.7, in memory";
const ZOOKEEPER = "ZooKeeper 3.9";

export const PROTOCOL_ROWS: readonly Row[] = [
  ...storeRows("json", "etcd", 5000, jsonGateway),
  { name: "json-lock", peer: "etcd", size: 1000, unit: "turns", run: locks },
  ...storeRows("v2", "etcd 3.5", 5000, v2),
  ...storeRows("consul", CONSUL, 5000, consulKv),
  {
    name: "consul-register",
    peer: CONSUL,
    size: 5000,
    unit: "instances",
    run: catalog("register"),
  },
  { name: "consul-dns", peer: CONSUL, size: 5000, unit: "queries", run: catalog("dns") },
  ...storeRows("zookeeper", ZOOKEEPER, 20_000, zooKeeper, PIPELINED),
  { name: "zookeeper-lone-put", peer: ZOOKEEPER, size: 2000, unit: "keys", run: loneCreates },
];
