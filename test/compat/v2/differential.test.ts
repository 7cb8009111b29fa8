// Random v2 programs get the same answers as from etcd 3.4. SEED and PROGRAMS select them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import {
  around,
  HARD_TEXT,
  HIGH_TEXT,
  percentEscaped,
} from "../../../src/base/testing/hard-text.ts";
import { Client } from "../../../src/client/index.ts";
import { skeinProgram } from "../ctl/servers.ts";
import { DEBIAN_VERSION, needOracle } from "../oracles/oracles.ts";
import { sendRaw } from "../raw-bytes.ts";
import { begin, send, startProxy, startV2Member, type V2Answer } from "./servers.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const PROGRAMS = Number(process.env["PROGRAMS"] ?? 3);
const STEPS = 60;
/** None is a prefix of another: etcd's history would report the removal of `a` to `a-b`. */
const WATCHED_NAMES = ["a", "a", "b", "_h"];
const NAMES = [...WATCHED_NAMES, "a-b", "%C3%A9%20"];
const VALUES = ["", "1", "2", "%3Cx%3E+%26%0A%C3%A9"];
const BAD = [
  ...["ttl=x", "ttl=-1", "prevIndex=", "waitIndex=1.5", "prevIndex=18446744073709551616"],
  ...["recursive=2", "sorted=", "dir=yes", "quorum=x", "stream=x", "noValueOnSuccess=x"],
  ...["prevExist=x", "refresh=x", "prevValue=", "refresh=true", "value=%zz", "a;b", "wait=x"],
];
const FIXED = [
  ...["PUT /?value=1", "PUT ?dir=true&prevExist=true", "DELETE /?recursive=true", "POST / value=1"],
  ...["PUT /?prevValue=1", "DELETE /?prevValue=1", "PATCH /a", "PUT /a?wait=true", "HEAD /nothing"],
  ...["PUT /both?value=query value=body", "GET /both/", "PUT /a//b", "PUT /a/..%2f..%2f..%2fx"],
  ...["PUT /ttl/d?dir=true&ttl=1000", "PUT /ttl/d/x?value=1", "PUT /ttl/f?value=1&ttl=1000"],
  ...["PUT /ttl/f?ttl=1000&refresh=true", "GET /?sorted=true"],
];

/** One implementation. `#N` in a request stands for the index of its Nth write. */
class Side {
  readonly writes: number[] = [];
  readonly #url: () => string;

  constructor(url: () => string) {
    this.#url = url;
  }

  async start(line: string): Promise<{ readonly answer: Promise<V2Answer> }> {
    const real = line.replace(/#(\d+)/g, (_, n: string) => String(this.writes[Number(n)]));
    const started = await begin(this.#url(), real);
    if (line.includes("wait=true")) return started;
    const { status, index } = await started.answer;
    if (status < 300 && !/^(GET|HEAD)/.test(line)) this.writes.push(index);
    return started;
  }

  /** The answer, with each index replaced by the number of writes up to it. */
  shown({ status, index, text }: V2Answer): string {
    const rank = (at: number | string): string =>
      `#${this.writes.filter((each) => each <= Number(at)).length}`;
    const body = text
      .replace(/(?<=[iI]ndex":)\d+|\d{20}/g, rank)
      .replace(/\[(\d+) != (\d+)\](?=")/, (all, a: string, b: string) =>
        Number(a) > 2 ? `[${rank(a)} != ${rank(b)}]` : all,
      )
      .replace(/"expiration":"[\d-]+T[\d:.]+Z"(,"ttl":-?\d+)?/g, "TTL");
    return `${status} ${rank(index)} ${body}`;
  }
}

function randomLine(random: Prng, root: string, first: number, writes: number): string {
  const pick = (from: readonly string[]): string => from[random.below(from.length)]!;
  const maybe = (chance: number, text: string): string => (random.chance(chance) ? `&${text}` : "");
  const path = (names: readonly string[]): string =>
    root + Array.from({ length: random.below(4) }, () => `/${pick(names)}`).join("");
  const index = `#${Math.max(first, writes - 1 - random.below(6))}`;
  const recursive = maybe(0.4, "recursive=true");
  const compares = maybe(0.15, `prevValue=${pick(VALUES)}`) + maybe(0.15, `prevIndex=${index}`);
  const common = maybe(0.2, "dir=true") + maybe(0.03, pick(BAD));
  const ttl = maybe(0.3, "ttl=1000") + maybe(0.05, "noValueOnSuccess=true");
  const kind = random.below(100);
  if (kind < 15) {
    return `GET ${path(WATCHED_NAMES)}?wait=true${recursive}${maybe(0.4, `waitIndex=${index}`)}`;
  }
  if (kind < 30) return `GET ${path(NAMES)}?sorted=true${recursive}${maybe(0.3, "quorum=true")}`;
  if (kind < 45) return `DELETE ${path(NAMES)}?${recursive}${compares}${common}`;
  if (kind < 50) return `POST ${path(NAMES)}?${common}${ttl} value=${pick(VALUES)}`;
  const exists = maybe(0.35, `prevExist=${pick(["true", "true", "false"])}`);
  const body = random.chance(0.15) ? "refresh=true&ttl=1000" : `value=${pick(VALUES)}`;
  return `PUT ${path(NAMES)}?${common}${ttl}${exists}${compares} ${body}`;
}

test(`random v2 programs get etcd's answers (SEED=${SEED})`, { timeout: 900_000 }, async (t) => {
  const command = needOracle(t, "etcd", DEBIAN_VERSION);
  if (command === undefined) return;
  const [oracle, member] = await Promise.all([
    startV2Member(t, { label: "etcd", command, prefix: [] }),
    startV2Member(t, skeinProgram()),
  ]);
  const urls = [member, (await startProxy(t, [member])).url];
  const v3 = new Client({ endpoints: [member] });
  t.after(() => v3.close());
  const random = new Prng(SEED);
  const sides = [new Side(() => oracle), new Side(() => urls[random.below(2)]!)] as const;
  const log: string[] = [];
  const start = async (line: string): Promise<() => Promise<void>> => {
    log.push(line);
    // Indexes then differ from etcd's, and a key outside the prefix must stay invisible.
    if (log.length < 3 || random.chance(0.1)) await v3.kv.put("/skein/v2", "x");
    const started = await Promise.all(sides.map((side) => side.start(line)));
    return async () => {
      const answers = await Promise.all(started.map(({ answer }) => answer));
      if (answers[0]!.action === "expire") {
        for (const [at, side] of sides.entries()) side.writes.push(answers[at]!.node.modifiedIndex);
      }
      const [theirs, ours] = sides.map((side, at) => side.shown(answers[at]!));
      const story = `${line}\netcd:  ${theirs}\nskein: ${ours}\n${log.slice(-STEPS).join("\n")}`;
      assert.equal(ours, theirs, story);
    };
  };
  const run = async (line: string): Promise<void> => (await start(line))();
  // A write that fails takes no index. After this one, both sides count from the same write.
  await Promise.all(sides.map((side) => side.start("PUT /first?value=1")));
  for (const line of FIXED) await run(line);
  for (const [watched, expiring] of [
    ["/ttl/d/x", "/ttl/d"],
    ["/ttl/f", "/ttl/f"],
  ]) {
    const expired = await start(`GET ${watched}?wait=true`);
    await run(`PUT ${expiring}?prevExist=true&refresh=true&ttl=0`);
    await expired();
  }
  await run("GET /ttl?recursive=true");
  for (let program = 0; program < PROGRAMS; program++) {
    const root = `/p${program}`;
    const first = sides[0].writes.length;
    await run(`PUT ${root}?dir=true`);
    const watches = new Map<() => Promise<void>, string>();
    for (let step = 0; step < STEPS; step++) {
      const line = randomLine(random, root, first, sides[0].writes.length);
      if (line.includes("wait=true")) watches.set(await start(line), /\/[^?]*/.exec(line)![0]);
      else await run(line);
    }
    await run(`GET ${root}?recursive=true&sorted=true`);
    // Gives every watch that still waits an event.
    for (const path of new Set(watches.values())) {
      await run(`DELETE ${root}?recursive=true`);
      await run(`PUT ${path}?value=end`);
    }
    for (const check of watches.keys()) await check();
  }
  assert.equal((await send(member, "GET /first")).node.value, "1");
});

test("hard text, raw and escaped, gets etcd's answers", { timeout: 900_000 }, async (t) => {
  const command = needOracle(t, "etcd", DEBIAN_VERSION);
  if (command === undefined) return;
  const urls = await Promise.all([
    startV2Member(t, { label: "etcd", command, prefix: [] }, "--unsafe-no-fsync"),
    startV2Member(t, skeinProgram(), "--unsafe-no-fsync"),
  ]);
  const form = { "content-type": "application/x-www-form-urlencoded" };
  const same = async (line: string, body = ""): Promise<void> => {
    const [theirs, ours] = await Promise.all(
      urls.map(async (url) => {
        const answer = await sendRaw(new URL(url).host, line, body, form);
        const json = JSON.stringify(JSON.parse(Buffer.from(answer.body, "latin1").toString()));
        // Go replaces each byte of a cut character, and Node the whole of it.
        const text = json.replace(/\ufffd+/g, "\ufffd");
        return `${answer.status} ${text.replace(/(?<=[iI]ndex":)\d+/g, "N")}`;
      }),
    );
    assert.equal(ours, theirs, JSON.stringify([line, body]));
  };
  for (const word of [...HIGH_TEXT, ...HARD_TEXT.map(percentEscaped)].map(around)) {
    const key = `/v2/keys/k${word}z`;
    await same(`PUT ${key}?value=${word}`);
    await same(`PUT ${key}?prevValue=${word}`, `value=${word}${word}`);
    await same(`DELETE ${key}?prevValue=${word}${word}`);
  }
});
