import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { type Client, EtcdError, GrpcCode } from "../../client/index.ts";
import { parseEndpoint } from "../../client/transport/endpoint.ts";
import { readableRanges } from "./client-source.ts";
import { dialable, Examiner } from "./examiner.ts";

const TIMEOUT = new EtcdError(GrpcCode.deadlineExceeded, "late");
const DENIED = new EtcdError(GrpcCode.permissionDenied, "etcdserver: permission denied");
const NO_USER = new EtcdError(GrpcCode.invalidArgument, "etcdserver: user name is empty");
const BUG = new TypeError("bug");
/** Nothing listens on these ports. Member 1 advertises port 1, and member 2 port 2. */
const url = (port: number): string => `http://127.0.0.1:${port}`;
const MEMBERS = [2, 1].map((id) => ({
  id: BigInt(id),
  name: `m${id}`,
  clientURLs: [url(id)],
  peerURLs: [],
}));

/** What answers at a port, and which of its calls fail. */
interface Server extends Partial<Record<"status" | "list" | "read", EtcdError>> {
  readonly id: number;
  readonly clusterId?: bigint;
  readonly index?: number;
  /** The value of the backup's status key. */
  readonly backup?: string;
  /** The ids in its member list, if that lacks some. */
  readonly lists?: readonly number[];
}

function clientOf(server: Server | undefined): Client {
  const { id = 0, clusterId = 7n, index = 50 } = server ?? {};
  const header = { memberId: BigInt(id), clusterId };
  const answer = (value: object, error?: EtcdError) => () =>
    server && !error ? Promise.resolve({ header, ...value }) : Promise.reject(error ?? TIMEOUT);
  const members = MEMBERS.filter((each) => server?.lists?.includes(Number(each.id)) ?? true);
  const shards = [
    [1, 2, 3],
    [1, 2],
  ].map((available) => ({ available, members: [1, 2, 3] }));
  const kvs = server?.backup ? [{ value: Buffer.from(server.backup) }] : [];
  return {
    maintenance: {
      status: answer(
        { leader: 1n, raftIndex: index, raftAppliedIndex: index, errors: [] },
        server?.status,
      ),
    },
    cluster: { memberList: answer({ members: id === 0 ? [{ id: 0n }] : members }, server?.list) },
    kv: { range: answer({ kvs }, server?.read) },
    shards: { status: answer({ shards }) },
    federation: {
      status: answer({ role: id === 1 ? "none" : "standby", serving: true, problem: "p" }),
    },
    connectionErrors: () => (server ? "" : "refused"),
  } as unknown as Client;
}

function examine(given: number[], servers: Record<number, Server>, metricsUrls = [url(9)]) {
  const client = { endpoints: given.map(url) };
  const examiner = new Examiner({ client, timeoutMs: 60_000, metricsUrls, sampleMs: 0 });
  examiner.client = (endpoint) => clientOf(servers[Number(endpoint.at(-1))]);
  return examiner.examine();
}

test("a member is recognized by the id in its answer, never by its address", async () => {
  const cases: [string, Record<number, Server>, number[]?][] = [
    ["2 answers 0", { 2: { id: 2 } }],
    ["2 answers 30 late", { 2: { id: 2, index: 20, read: TIMEOUT } }],
    ["2 answers 0", { 2: { id: 2, read: DENIED } }],
    ["2 answers", { 2: { id: 2, status: DENIED } }],
    ["2 silent", { 2: { id: 2, status: TIMEOUT } }],
    ["2 unreachable", {}, [2, 1]],
    ["2 unreachable", { 2: { id: 1 } }],
    ["2 unreachable", { 3: { id: 2, clusterId: 8n } }, [1, 3]],
    ["3 answers 0", { 3: { id: 2 } }, [3]],
  ];
  for (const [expected, servers, given = [1]] of cases) {
    const { members } = await examine(given, { 1: { id: 1 }, ...servers });
    const { endpoint, contact, state, readError } = members[1]!;
    assert.equal(
      [endpoint.at(-1), contact, state?.lagEntries, readError].join(" ").trim(),
      expected,
    );
  }
});

test("the backup's status comes from the most current member, and is safe to print", async () => {
  const at = (timeMs: number): string =>
    JSON.stringify({ target: "备份\u001b", time: new Date(timeMs), lateAfter: new Date(9000) });
  const lagging = { id: 1, index: 20, backup: at(1000) };
  const backupOf = async (server: Server) => (await examine([1], { 1: lagging, 2: server })).backup;
  const expected = { target: "备份?", timeMs: 2000, lateAfterMs: 9000 };
  assert.deepEqual(await backupOf({ id: 2, backup: at(2000) }), expected);
  assert.equal(await backupOf({ id: 2 }), null);
  assert.equal(await backupOf({ id: 2, backup: "null" }), null);
  assert.equal(await backupOf({ id: 2, read: DENIED }), "etcdserver: permission denied");
});

test("a missing list and a foreign endpoint are facts, but a refused login is not", async () => {
  const alone = await examine([2], { 2: { id: 2, list: TIMEOUT } });
  assert.equal(alone.listError, "late");
  assert.deepEqual(
    alone.members.map(({ id }) => id),
    ["2"],
  );
  assert.deepEqual(alone.federation, { isServing: true, problem: "p" });
  const mixed = await examine([1, 3], { 1: { id: 1 }, 3: { id: 3, clusterId: 8n } });
  assert.deepEqual(mixed.foreignEndpoints, [url(3)]);
  assert.equal(mixed.spareReplicas, 0);
  assert.equal(mixed.federation, null);
  await assert.rejects(examine([2, 1], { 1: { id: 1, status: NO_USER, list: NO_USER } }), NO_USER);
});

test("a proxy is not taken for a dead cluster", () =>
  assert.rejects(examine([1], { 1: { id: 0 } }), /gRPC proxy/));

test("metrics from another port go to the member that they name", async () => {
  await using server = createServer((_, response) =>
    response.end('etcd_server_id{server_id="2"} 1'),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  const urls = [url(9), url((server.address() as AddressInfo).port)];
  const { members } = await examine([1], { 1: { id: 1 }, 2: { id: 2 } }, urls);
  assert.deepEqual(
    members.map(({ vitals }) => vitals !== null),
    [false, true],
  );
});

test("a user who has connected with TLS is not led to a URL without it", () => {
  const hosts = (given: string) =>
    dialable(["http://a", "https://b", "x:y:z"], [parseEndpoint(given, false)]).map(
      (each) => each.authority,
    );
  assert.deepEqual(hosts("http://g"), ["a", "b"]);
  assert.deepEqual(hosts("https://g"), ["b"]);
});

test("a user who may not read everything gets the ranges with a right to read", async () => {
  const permissions = [
    ["read", "a", ""],
    ["write", "b", "c"],
    ["readwrite", "d", "\0"],
  ].map(([type, key, end]) => ({
    type,
    key: Buffer.from(key!),
    rangeEnd: Buffer.from(end!),
  }));
  const auth = { userGet: async () => ({ roles: ["r"] }), roleGet: async () => ({ permissions }) };
  const ranges = (read: EtcdError, user?: string) =>
    readableRanges(Object.assign(clientOf({ id: 1, read }), { auth }), user, 1);
  assert.deepEqual(await ranges(DENIED, "u"), [
    { start: "a", end: "a\0" },
    { start: "d", end: "" },
  ]);
  assert.deepEqual(await ranges(TIMEOUT, "u"), [{ start: "", end: "" }]);
  await assert.rejects(ranges(DENIED), DENIED);
});

function examineFailing(service: string, error: Error) {
  const client = { endpoints: [url(1)] };
  const examiner = new Examiner({ client, timeoutMs: 60_000, metricsUrls: [url(9)], sampleMs: 0 });
  const broken = { [service]: { status: () => Promise.reject(error) } };
  examiner.client = () => Object.assign(clientOf({ id: 1 }), broken);
  return examiner.examine();
}

for (const service of ["shards", "federation"]) {
  test(`a bug is not taken for a cluster without ${service}`, async () => {
    await assert.rejects(examineFailing(service, BUG), BUG);
  });

  test(`a time-out is not taken for a cluster without ${service}`, async () => {
    const unknownCall = new EtcdError(GrpcCode.unimplemented, "unknown service");
    assert.equal((await examineFailing(service, unknownCall)).extensionsError, "");
    assert.equal((await examineFailing(service, TIMEOUT)).extensionsError, "late");
  });
}

test("a bug is not taken for the right to read all keys", async () => {
  const client = Object.assign(clientOf({ id: 1 }), { kv: { range: () => Promise.reject(BUG) } });
  await assert.rejects(readableRanges(client, "u", 1), BUG);
});

test("a bug is not taken for a malformed URL", () => {
  assert.throws(() => dialable(["http://a"], [null!]), TypeError);
});

test("members with one cluster id and different lists are a split, in any order", async () => {
  const forced = { 1: { id: 1, lists: [1] }, 2: { id: 2 } };
  for (const given of [[1, 2], [2, 1], [2]]) {
    const { splitEndpoints } = await examine(given, forced);
    assert.deepEqual(splitEndpoints.toSorted(), [url(1), url(2)], given.join());
  }
  const copy = await examine([3, 1], { 1: { id: 1 }, 3: { id: 1, lists: [1] } });
  assert.deepEqual(copy.splitEndpoints, [url(3), url(1)]);
  const whole = await examine([1, 3], { 1: { id: 1 }, 2: { id: 2, list: TIMEOUT }, 3: { id: 1 } });
  assert.deepEqual(whole.splitEndpoints, []);
  const silent = await examine([1, 2, 4], { 1: { id: 1 } });
  assert.deepEqual(silent.silentEndpoints, [url(4)], "member 2 is reported as a member");
});

test("a member that closes gRPC connections during its start is asked why", async () => {
  const reason = "NO_ROOM_FOR_COPY: there is no room. Free space";
  await using server = createServer((_, response) =>
    response.end(JSON.stringify({ health: "false", reason: `${reason}. STARTING: wait` })),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { members } = await examine([(server.address() as AddressInfo).port], {});
  assert.equal(members[0]!.contact, "silent");
  assert.equal(members[0]!.error, reason);
});

for (const login of [{ auth: { username: "root", password: "secret" } }, { token: "secret" }]) {
  test(`another server at an advertised URL gets no ${Object.keys(login)[0]}`, async () => {
    const calls: string[] = [];
    const foreign = createHttp2Server(({ headers }, response) => {
      calls.push(`${headers[":path"]} ${String(headers["token"])}`);
      response.writeHead(200, { "content-type": "application/grpc", "grpc-status": "12" }).end();
    });
    await once(foreign.listen(0, "127.0.0.1").unref(), "listening");
    const advertised = url((foreign.address() as AddressInfo).port);
    const members = [MEMBERS[1], { ...MEMBERS[0], clientURLs: [advertised] }];
    const memberList = async () => ({ header: { clusterId: 7n }, members });
    const client = { endpoints: [url(1)], ...login };
    const metricsUrls = [url(9)];
    using examiner = new Examiner({ client, timeoutMs: 60_000, metricsUrls, sampleMs: 0 });
    const given = Object.assign(clientOf({ id: 1 }), { cluster: { memberList } });
    const realClient = examiner.client.bind(examiner);
    examiner.client = (endpoint) => (endpoint === url(1) ? given : realClient(endpoint));
    const facts = await examiner.examine();
    foreign.close();
    assert.deepEqual(new Set(calls), new Set(["/etcdserverpb.Maintenance/Status undefined"]));
    assert.match(facts.members[1]!.error, /add its address to --endpoints/);
  });
}
