import type { HttpReply } from "../../platform/http.ts";
import type { Counter, Gauge, Labelled, Metrics } from "../../platform/metrics.ts";
import { type Refusal, refusalText } from "../../rpc/refusal.ts";
import type { HealthSource } from "./health-source.ts";
import { errorReply, notFound, textReply } from "../../wire/http1/reply.ts";

/** Alarms that etcd reports by name; others are `UNKNOWN`. */
const KNOWN_ALARMS: ReadonlySet<string> = new Set(["NOSPACE", "CORRUPT"]);

type Respond = (reply: HttpReply) => void;

/** Calls `done` with null when the check has passed, else with the reason. */
type Check = (
  source: HealthSource,
  done: (error: string | null) => void,
  excluded: readonly string[],
) => void;

/** The texts of the reasons that are not excluded, or null if there is none. */
function describe(refusals: readonly Refusal[], excluded: readonly string[]): string | null {
  const counted = refusals.filter(({ name }) => !excluded.includes(name));
  return counted.length === 0 ? null : counted.map(refusalText).join(". ");
}

const readSerializable: Check = (source, done, excluded) => {
  const refusals = source.refusals().filter((each) => each.refusesSerializableReads);
  const reason = describe(refusals, excluded);
  if (reason !== null) return done(reason);
  source.read("serializable", done);
};

const readLinearizable: Check = (source, done, excluded) => {
  const refusals = source.refusals().filter((each) => each.refusesReads);
  const reason = describe(refusals, excluded);
  if (reason !== null) return done(reason);
  // A client's read would fail for the reasons that the caller has excluded.
  source.read(refusals.length > 0 ? "quorum" : "linearizable", done);
};

/** A member that opens its storage or refuses requests is alive: a restart would not help. */
const liveness: Check = (source, done) =>
  source.isOpening() ? done(null) : source.read("serializable", done);

const dataCorruption: Check = (source, done) =>
  done(source.alarms().includes("CORRUPT") ? "alarm activated: CORRUPT" : null);

const nonLearner: Check = (source, done) =>
  done(source.isLearner() ? "not supported for learner" : (source.missingShare?.() ?? null));

/** The checks of each endpoint, as in etcd. */
const ENDPOINTS: Readonly<Record<string, ReadonlyMap<string, Check>>> = {
  livez: new Map([["serializable_read", liveness]]),
  readyz: new Map<string, Check>([
    ["data_corruption", dataCorruption],
    ["serializable_read", readSerializable],
    ["linearizable_read", readLinearizable],
    ["non_learner", nonLearner],
  ]),
};

/** `/health`, `/livez` and `/readyz` with their counters. */
export class Health {
  readonly #source: HealthSource;
  readonly #success: Counter;
  readonly #failures: Counter;
  readonly #last: Labelled<Gauge>;
  readonly #totals: Labelled<Counter>;

  constructor(source: HealthSource, metrics: Metrics) {
    this.#source = source;
    this.#success = metrics.counter({
      name: "etcd_server_health_success",
      help: "Answers of /health that said healthy.",
    });
    this.#failures = metrics.counter({
      name: "etcd_server_health_failures",
      help: "Answers of /health that said unhealthy.",
    });
    this.#last = metrics.gauges({
      name: "etcd_server_healthcheck",
      help: "1 if the check passed when it last ran, else 0.",
      labels: ["type", "name"],
    });
    this.#totals = metrics.counters({
      name: "etcd_server_healthchecks_total",
      help: "Runs of each check, by their outcome.",
      labels: ["type", "name", "status"],
    });
  }

  /**
   * Answers `/health`: checks alarms, the leader, Skein's reasons to refuse requests, and a read.
   * Liveness probes use `?serializable=true`, which counts only the reasons that refuse such reads.
   */
  health(query: URLSearchParams, respond: Respond): void {
    const serializable = query.get("serializable") === "true";
    const excluded = query.getAll("exclude");
    const alarm = this.#source.alarms().find((name) => !excluded.includes(name));
    if (alarm !== undefined) {
      return this.#unhealthy(`ALARM ${KNOWN_ALARMS.has(alarm) ? alarm : "UNKNOWN"}`, respond);
    }
    const refusals = this.#source.refusals();
    if (serializable) {
      excluded.push(...refusals.filter((each) => each.forbidsRestart).map(({ name }) => name));
    } else {
      const reason = describe(refusals, excluded);
      // Without open storage there is never a leader, and the reason says more.
      const isExplained = reason !== null && this.#source.isOpening();
      if (!this.#source.hasLeader() && !isExplained) {
        const causes = refusals.filter((each) => each.explainsNoLeader);
        return this.#unhealthy(describe(causes, excluded) ?? "RAFT NO LEADER", respond);
      }
      if (reason !== null) return this.#unhealthy(reason, respond);
    }
    const done = (error: string | null): void => {
      if (error !== null) return this.#unhealthy(`RANGE ERROR:${error}`, respond);
      this.#success.add(1);
      respond(textReply('{"health":"true","reason":""}'));
    };
    (serializable ? readSerializable : readLinearizable)(this.#source, done, excluded);
  }

  /** Answers `/livez`, `/livez/CHECK`, `/readyz` and `/readyz/CHECK`; other paths get 404. */
  probe(path: string, query: URLSearchParams, respond: Respond): void {
    const [, type = "", name, ...rest] = path.split("/");
    const checks = ENDPOINTS[type];
    if (checks === undefined || rest.length > 0) return respond(notFound());
    if (name === undefined) {
      const excluded = query.getAll("exclude");
      const chosen = [...checks].filter(([each]) => !excluded.includes(each));
      return this.#run(type, chosen, query, respond);
    }
    const own = type === "readyz" ? this.#source.keySpaceCheck?.(name) : undefined;
    const check: Check | undefined = own ? (_, done) => done(own()) : checks.get(name);
    if (check === undefined) return respond(notFound());
    this.#run(type, [[name, check]], query, respond);
  }

  #unhealthy(reason: string, respond: Respond): void {
    this.#failures.add(1);
    respond(errorReply(503, JSON.stringify({ health: "false", reason })));
  }

  #run(
    type: string,
    checks: readonly (readonly [string, Check])[],
    query: URLSearchParams,
    respond: Respond,
  ): void {
    const lines: string[] = [];
    let failed = false;
    let open = checks.length;
    const finish = (): void => {
      if (failed) return respond(errorReply(503, `${lines.join("")}`));
      respond(okReply(query.has("verbose") ? `${lines.join("")}ok` : "ok"));
    };
    if (open === 0) return finish();
    checks.forEach(([name, check], i) => {
      const done = (error: string | null): void => {
        this.#count(type, name, error === null);
        failed ||= error !== null;
        lines[i] = error === null ? `[+]${name} ok\n` : `[-]${name} failed: ${error}\n`;
        if (--open === 0) finish();
      };
      check(this.#source, done, query.getAll("exclude"));
    });
  }

  #count(type: string, name: string, passed: boolean): void {
    this.#last.with(type, name).set(passed ? 1 : 0);
    this.#totals.with(type, name, passed ? "success" : "error").add(1);
  }
}

/** A success with the headers of Go's `http.Error`, as etcd sends it. */
function okReply(text: string): HttpReply {
  return { ...errorReply(200, text), status: 200 };
}
