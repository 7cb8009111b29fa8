import { message, type Value } from "./proto-writer.ts";
import type { RawCall } from "./raw-client.ts";
import { alarm } from "./requests.ts";
import { call, FAIL, ok, row } from "./table.ts";
import type { Group, Want } from "./table.ts";

type Fields = readonly (readonly [number, Value])[];

const lock = (...fields: Fields): RawCall => call("/v3lockpb.Lock/Lock", message(...fields));
const unlock = (...fields: Fields): RawCall => call("/v3lockpb.Lock/Unlock", message(...fields));
const election = (method: string, ...fields: Fields): RawCall =>
  call(`/v3electionpb.Election/${method}`, message(...fields));
const health = (method: string, ...fields: Fields): RawCall =>
  call(`/grpc.health.v1.Health/${method}`, message(...fields));

/**
 * The same failure with code 2: errors of other services lose their code inside Lock and Election.
 */
function withoutCode(want: Want): Want {
  if (!("message" in want)) throw new Error("a failure is wanted");
  return { code: 2, message: want.message };
}

const LEASE = 1;
const SETUP = [call("/etcdserverpb.Lease/LeaseGrant", message([1, 500], [2, LEASE]))];
/**
 * Lengths of the longest names that fit into a transaction of etcd, in bytes. The exact limit
 * depends on the request id, so rows stay `SLACK` away from it.
 */
const LOCK_NAME_MAX = 224_679;
const CAMPAIGN_NAME_MAX = 524_266;
const SLACK = 10;
const leaderKey = (key: string, rev: number, lease = LEASE): Uint8Array =>
  message([1, "e"], [2, key], [3, rev], [4, lease]);
const LEADER_MISSING = { code: 2, message: '"leader" field must be provided' };
const TOO_LARGE = withoutCode(FAIL.requestTooLarge);

/** Calls of locks, elections and the health service. */
export const LOCK_GROUP: Group = {
  name: "locks and elections",
  setup: SETUP,
  rows: [
    row("lock", lock([1, "l"], [2, LEASE]), ok("")),
    row("lock again", lock([1, "l"], [2, LEASE]), ok("")),
    row("lock without a lease", lock([1, "free"]), ok("")),
    row("lock: unknown lease", lock([1, "l"], [2, 77]), withoutCode(FAIL.leaseNotFound)),
    row("lock: long name", lock([1, "x".repeat(LOCK_NAME_MAX - SLACK)], [2, LEASE]), ok("")),
    row("lock: name too long", lock([1, "x".repeat(LOCK_NAME_MAX + SLACK)], [2, LEASE]), TOO_LARGE),
    row("unlock: no key", unlock(), withoutCode(FAIL.emptyKey)),
    row("unlock: no such key", unlock([1, "nothing"]), ok("")),
    row("leader: none", election("Leader", [1, "e"]), { code: 2, message: "election: no leader" }),
    row("campaign: unknown lease", election("Campaign", [1, "e"], [2, 77]), {
      ...withoutCode(FAIL.leaseNotFound),
    }),
    row(
      "campaign: long name",
      election("Campaign", [1, "y".repeat(CAMPAIGN_NAME_MAX - SLACK)], [2, LEASE], [3, "v"]),
      ok(""),
    ),
    row(
      "campaign: name too long",
      election("Campaign", [1, "y".repeat(CAMPAIGN_NAME_MAX + SLACK)], [2, LEASE], [3, "v"]),
      TOO_LARGE,
    ),
    row("proclaim: no leader", election("Proclaim", [2, "v"]), LEADER_MISSING),
    row("resign: no leader", election("Resign"), LEADER_MISSING),
    row("proclaim: empty leader", election("Proclaim", [1, message()]), withoutCode(FAIL.emptyKey)),
    row("proclaim: not leader", election("Proclaim", [1, leaderKey("e/1", 5)]), {
      code: 2,
      message: "election: not leader",
    }),
    row("proclaim: unknown lease", election("Proclaim", [1, leaderKey("e/7", 0, 77)]), {
      ...withoutCode(FAIL.leaseNotFound),
    }),
    row("resign: not leader", election("Resign", [1, leaderKey("e/1", 5)]), ok("")),
    row("health", health("Check"), ok("status=1")),
    row("health of a service", health("Check", [1, "etcdserverpb.KV"]), {
      code: 5,
      message: "unknown service",
    }),
    row("health: a name that is no text", health("Check", [1, Uint8Array.of(0xff)]), {
      code: 13,
      message: "grpc: error unmarshalling request: string field contains invalid UTF-8",
    }),
  ],
};

/** Calls of locks and elections while the NOSPACE alarm is raised. */
export const LOCK_ALARM_GROUP: Group = {
  name: "locks and elections over the quota",
  setup: [
    ...SETUP,
    lock([1, "l"], [2, LEASE]),
    call("/etcdserverpb.Maintenance/Alarm", alarm(1, 1)),
  ],
  rows: [
    row("lock that is held", lock([1, "l"], [2, LEASE]), withoutCode(FAIL.noSpace)),
    row("lock without a lease", lock([1, "l"]), withoutCode(FAIL.noSpace)),
    row("campaign", election("Campaign", [1, "e"], [2, LEASE]), withoutCode(FAIL.noSpace)),
    row("resign", election("Resign", [1, leaderKey("l/1", 2)]), ok("")),
    row("unlock", unlock([1, "l/1"]), ok("")),
  ],
};
