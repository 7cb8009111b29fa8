/** Compares the gateway's statuses, headers and bodies with etcd's. */
import assert from "node:assert/strict";
import http2 from "node:http2";
import { test, type TestContext } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { startHardServer } from "../connections/servers.ts";
import { type ServerProgram, skeinProgram, launchServer } from "../ctl/servers.ts";
import { needOracle } from "../oracles/oracles.ts";
import { CASES, mutate, post } from "./cases.ts";
import { type Answer, type Case, send } from "./client.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const SMALL_CASES = CASES.filter(
  ({ body, headers }) => body.length > 12 && body.length < 1000 && !headers,
);
const FRAMING = ["date", "content-length", "transfer-encoding", "connection"];
/** Over TLS, etcd's gateway passes this header of its gRPC server on in rare runs. */
const STRAY_HEADER = "grpc-metadata-trailer";
/** Likewise, when a call ends without a message. The comparison without TLS covers this header. */
const UNSTABLE_HEADER = "grpc-metadata-content-type";
const VARYING = /"(cluster_id|member_id|leader|raft\w*Index|dbSize|dbSizeInUse)":"[^"]+"/g;

async function start(t: TestContext, program: ServerProgram): Promise<string> {
  const flags = ["--unsafe-no-fsync", "--cors=http://allowed.example:81"];
  const server = await launchServer(program, flags);
  t.after(() => server.kill());
  await server.ready;
  return server.endpoint;
}

/** An answer without the parts that differ between two runs or two builds of etcd. */
function normalized({ status, headers, body }: Answer): string {
  const kept = Object.entries(headers).filter(([name]) => !FRAMING.includes(name));
  const text = body
    .replace(/, (?=["{])/g, ",")
    .replace("proto:\u00a0", "proto: ")
    .replace(VARYING, "$1")
    .replace(/"ID":"\d+"(?=,"name")|127\.0\.0\.1:\d+|"TTL":"\d+"(?=,"grantedTTL")/g, "*");
  return `${status} ${kept.map(String).sort().join("; ")}\n${text}`;
}

const UNKNOWN_COMPARISON =
  /"(result|target)"\s*:\s*"(?!((NOT_)?EQUAL|GREATER|LESS|VERSION|CREATE|MOD|VALUE|LEASE)")/;

/** True if the transaction in `body`, or a nested one, has an unknown field or comparison. */
function hasUnknownTxnField(body: Case["body"]): boolean {
  if (UNKNOWN_COMPARISON.test(String(body))) return true;
  const isUnknown = (name: string): boolean => !["compare", "success", "failure"].includes(name);
  // The body may be no JSON, so only its strings and brackets are read.
  const tokens = String(body).match(/"(?:[^"\\]|\\.)*"\s*:?|[{}[\]]/gs) ?? [];
  const isInTxn: boolean[] = [];
  let name = "request_txn";
  for (const token of tokens) {
    if (token === "{" || token === "[") isInTxn.push(/^request_?txn$/i.test(name));
    else if (token === "}" || token === "]") isInTxn.pop();
    name = token.endsWith(":") ? token.slice(1, token.lastIndexOf('"')) : "";
    if (token.endsWith(":") && isInTxn.at(-1) === true && isUnknown(name)) return true;
  }
  return false;
}

test("the gateway answers like etcd's", async (t) => {
  const command = needOracle(t, "etcd");
  if (command === undefined) return;
  const [etcd, skein, second] = await Promise.all([
    start(t, { label: "etcd", command, prefix: [] }),
    start(t, skeinProgram()),
    start(t, skeinProgram()),
  ]);
  const session = http2.connect(`http://${second}`).on("error", () => {});
  t.after(() => session.destroy());
  const differences: string[] = [];
  const compare = async (each: Case): Promise<void> => {
    const answers = await Promise.all([etcd, skein, session].map((target) => send(target, each)));
    const texts = new Set(answers.map(normalized));
    const report = [`${each.path} ${String(each.body)}`, ...texts].map((text) =>
      text.slice(0, 600),
    );
    if (texts.size > 1) differences.push(report.join("\n"));
  };
  const check = (name: string, run: () => Promise<void>): Promise<void> =>
    t.test(name, async () => {
      await run();
      assert.ok(differences.length === 0, differences.splice(0).slice(0, 20).join("\n\n"));
    });

  await check("over HTTP/1.1 and HTTP/2", async () => {
    for (const each of CASES) await compare(each);
  });
  await check(`for mutated bodies, SEED=${SEED}`, async () => {
    const random = new Prng(SEED);
    const seeds = SMALL_CASES.filter(({ path }) => /kv\/(put|range|txn)/.test(path));
    for (let i = 0; i < 500; i++) {
      const { path, body } = seeds[random.below(seeds.length)]!;
      const mutated = { path, body: mutate(body, random) };
      // etcd would run the transaction without that field, and Skein refuses it.
      if (!path.endsWith("txn") || !hasUnknownTxnField(mutated.body)) await compare(mutated);
    }
  });
});

test("over TLS and with little memory, the gateway answers like etcd's", async (t) => {
  const command = needOracle(t, "etcd");
  if (command === undefined) return;
  const flags = ["--cors=http://allowed.example:81", "--max-request-bytes=1572864"];
  await using etcd = await startHardServer({ label: "etcd", command, prefix: [] }, flags);
  await using skein = await startHardServer(skeinProgram(), flags);
  const sessions = [etcd, skein].map(({ tlsUrl }) =>
    http2.connect(tlsUrl, { rejectUnauthorized: false }).on("error", () => {}),
  );
  t.after(() => sessions.forEach((session) => session.destroy()));
  for (const each of CASES) {
    const [expected, actual] = await Promise.all(sessions.map((session) => send(session, each)));
    delete expected!.headers[STRAY_HEADER];
    for (const answer of [expected, actual]) delete answer!.headers[UNSTABLE_HEADER];
    const what = `${each.path} ${String(each.body).slice(0, 200)}`;
    assert.equal(normalized(actual!), normalized(expected!), what);
  }
});

test(`10,000 mutated bodies are answered and leave no memory behind, SEED=${SEED}`, async (t) => {
  const skein = await start(t, skeinProgram());
  const random = new Prng(SEED);
  const statuses = new Map<number, number>();
  const client = async (): Promise<void> => {
    for (let i = 0; i < 100; i++) {
      const { path, body } = SMALL_CASES[random.below(SMALL_CASES.length)]!;
      // The deadline ends streams and lock waits.
      const headers = /watch|lock|election/.test(path) ? { "grpc-timeout": "20m" } : {};
      const answer = await send(skein, { path, headers, body: mutate(body, random) });
      for (const line of answer.body.split("\n")) if (line !== "") JSON.parse(line);
      statuses.set(answer.status, (statuses.get(answer.status) ?? 0) + 1);
    }
  };
  await Promise.all(Array.from({ length: 100 }, client));
  assert.ok(statuses.get(200)! > 1000 && statuses.get(400)! > 1000, String([...statuses]));
  assert.equal((await send(skein, post("kv/put", { key: "YQ==" }))).status, 200);
  const { body } = await send(skein, post("/metrics"));
  assert.match(body, /^skein_memory_used_bytes\{account="gateway"\} 0$/m);
  assert.match(body, /^etcd_debugging_mvcc_watch_stream_total 0$/m);
});
