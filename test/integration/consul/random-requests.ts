// Random requests over keys, sessions and the catalog, for an agent whose node is `a`.
// `$S0` stands for the id of a session, and `$I:KEY;` for the modify index of a key.
import type { Prng } from "../../../src/base/prng.ts";
import type { ConsulAnswer, ConsulHttp } from "./http.ts";

const KEYS = ["a", "a/", "a/b", "a/b/c", "ab", "é"];
const NODES = ["n1", "n2"];
const NAMES = ["web", "db"];
const IDS = ["i1", "i2", "i3"];
const CHECKS = ["c1", "c2", "c3"];
const SLOTS = ["$S0", "$S1", "$S2"];
const STATES = ["passing", "passing", "warning", "critical"];
const VERBS =
  "set set set cas lock lock unlock get get-tree " +
  "check-index check-session check-not-exists delete delete-tree delete-cas";
const UNKNOWN_SESSION = "11111111-1111-1111-1111-111111111111";

/** A line for `ConsulHttp.send`, a body, and the name for the session that the request creates. */
export type RandomRequest = readonly [line: string, body?: unknown, slot?: string];

/** Every read that the writes below can affect. */
export const READS = [
  ...KEYS.flatMap((key) =>
    ["", "?raw", "?recurse", "?keys", "?keys&separator=/"].map((each) => `kv/${key}${each}`),
  ),
  ...NAMES.flatMap((name) =>
    ["", "?tag=x", "?node-meta=k:1"].map((each) => `catalog/service/${name}${each}`),
  ),
  ...NAMES.flatMap((name) =>
    ["", "?passing", "?tag=x&tag=y"].map((each) => `health/service/${name}${each}`),
  ),
  ...NAMES.map((name) => `health/checks/${name}`),
  ...NODES.flatMap((node) =>
    ["catalog/node", "catalog/node-services", "health/node", "session/node"].map(
      (each) => `${each}/${node}`,
    ),
  ),
  "health/service/web?filter=x+in+Service.Tags+or+Checks.Status!=passing",
  "catalog/service/db?filter=ServicePort==80+and+not+(ServiceMeta+is+empty)",
  "catalog/node/n2?filter=Meta.v!=1",
  "kv/?recurse",
  "kv/?keys&separator=/",
  "session/list",
  "catalog/nodes",
  "catalog/services",
  "catalog/services?node-meta=k:1",
  "health/state/any",
  "health/state/critical",
].map((path) => `GET ${path}`);

/** A write. `hasAgent` adds those of `/v1/agent`. */
export function randomWrite(random: Prng, hasAgent: boolean): RandomRequest {
  const pick = <T>(...choices: T[]): T => choices[random.below(choices.length)];
  const key = pick(...KEYS);
  const slot = pick(...SLOTS);
  const Node = pick(...NODES);
  const ID = pick(...IDS);
  const value = () => pick("", "1", "2");
  const index = (name: string) => pick("0", "1", `$I:${name};`, `$I:${name};`);
  const flags = pick("", "", "flags=7&", "flags=18446744073709551615&");
  const op = (Key = pick(...KEYS)) => ({
    KV: {
      Verb: pick(...VERBS.split(" ")),
      Key,
      Value: btoa(value()),
      Flags: pick(0, 7),
      Index: `#${index(Key)}`,
      Session: slot,
    },
  });
  const name = NAMES[IDS.indexOf(ID) % NAMES.length];
  const service = {
    ID,
    Tags: pick(undefined, ["x"], ["X", "y"]),
    Port: pick(0, 80),
    Address: pick("", "10.0.0.9"),
    Meta: pick(undefined, { v: "1" }),
  };
  const Check = {
    CheckID: pick(...CHECKS),
    Name: "c",
    Status: pick(...STATES),
    ServiceID: pick("", ID),
    Output: value(),
  };
  const node = {
    Node,
    Address: pick("10.0.0.1", "10.0.0.1", "10.0.0.2"),
    NodeMeta: pick(undefined, { k: "1" }),
    SkipNodeUpdate: random.chance(0.3),
  };
  const session = {
    Name: slot,
    LockDelay: "0s",
    Behavior: pick("", "release", "delete"),
    TTL: pick("", "1h"),
  };
  const checks = { [pick("Checks", "NodeChecks")]: pick([], [Check.CheckID]) };
  if (hasAgent && random.chance(0.5)) return agentWrite(random, service, name);
  return pick<RandomRequest>(
    [`PUT kv/${key}?${flags}`, value()],
    [`PUT kv/${key}?${flags}cas=${index(key)}`, value()],
    [`PUT kv/${key}?${flags}acquire=${slot}`, value()],
    [`PUT kv/${key}?${flags}${pick("acquire", "release")}=${slot}`, value()],
    [`DELETE kv/${key}?${pick("", "recurse", `cas=${index(key)}`)}`],
    ["PUT txn", Array.from({ length: 1 + random.below(4) }, () => op())],
    ["PUT txn", [op(key), op(key), op(key)]],
    ["PUT session/create", session, slot],
    ["PUT session/create", { ...session, ...checks, Node }, slot],
    [`PUT session/${pick("destroy", "renew")}/${slot}`],
    [
      "PUT catalog/register",
      { ...node, Service: { ...service, Service: name }, Check: pick(undefined, Check) },
    ],
    ["PUT catalog/register", { ...node, Check: pick(undefined, Check, Check) }],
    [
      "PUT catalog/deregister",
      { Node, ...pick({}, { ServiceID: ID }, { CheckID: Check.CheckID }) },
    ],
  );
}

function agentWrite(random: Prng, service: { ID: string }, name: string): RandomRequest {
  const pick = <T>(...choices: T[]): T => choices[random.below(choices.length)];
  const { ID } = service;
  const note = pick("", "1", "2");
  const ttl = { TTL: "1h", Status: pick("", ...STATES) };
  const verb = pick("pass", "warn", "fail", "deregister");
  const checkId = pick(pick(...CHECKS), `service:${ID}`);
  return pick<RandomRequest>(
    ["PUT agent/service/register", { ...service, Name: name, Check: pick(undefined, ttl) }],
    [
      "PUT agent/service/register?replace-existing-checks=true",
      { ...service, Name: name, Checks: pick([ttl], [ttl, ttl]) },
    ],
    [`PUT agent/service/deregister/${ID}`],
    [`PUT agent/service/maintenance/${ID}?enable=${pick(true, false)}&reason=${note}`],
    [`PUT agent/maintenance?enable=${pick(true, false, false)}`],
    ["PUT agent/check/register", { ...ttl, Name: pick(...CHECKS), ServiceID: pick("", ID) }],
    [`PUT agent/check/${verb}/${checkId}?note=${note}`],
  );
}

/** Sends random requests to one server. */
export class RandomClient {
  /** The ids of all sessions so far. */
  readonly sessions: string[] = [];
  readonly #http: ConsulHttp;
  readonly #slots = new Map<string, string>();

  constructor(http: ConsulHttp) {
    this.#http = http;
  }

  async send([line, body, slot]: RandomRequest): Promise<ConsulAnswer> {
    const text = typeof body === "object" ? JSON.stringify(body) : ((body as string) ?? "");
    const answer = await this.#http.send(await this.#fill(line), await this.#fill(text));
    if (slot !== undefined && answer.status === 200) {
      this.#slots.set(slot, answer.body.ID);
      this.sessions.push(answer.body.ID);
    }
    return answer;
  }

  async #fill(text: string): Promise<string> {
    for (const [mark, key] of text.matchAll(/\$I:(.*?);/g)) {
      text = text.replace(mark, (await this.#http.send(`GET kv/${key}`)).body[0]?.ModifyIndex ?? 0);
    }
    return text
      .replace(/"#(\d+)"/g, "$1")
      .replace(/\$S\d/g, (slot) => this.#slots.get(slot) ?? UNKNOWN_SESSION);
  }
}
