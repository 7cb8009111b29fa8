import { Prng } from "../../../../src/base/prng.ts";
import { spread } from "../members/spread.ts";
import type { Call, Damage, Step } from "../steps.ts";
import { withAuth } from "./auth.ts";
import { ACTIVATE, alarmFields, DEACTIVATE, Makers } from "./calls.ts";
import { withinLockRules } from "./lock.ts";
import { ALARMING, drawCall, drawWeights } from "./mix.ts";
import { Values } from "./values.ts";
import { makeLargeRevision, makeWatchStep } from "./watch.ts";

/**
 * Number of programs that run on one pair of servers. The first of them runs on a store that was
 * never compacted.
 */
export const BLOCK_PROGRAMS = 25;
/** Number of steps in a program. */
const PROGRAM_STEPS = 200;
const DAMAGE_CHANCE = 0.03;
/** Share of the programs that raise alarms, and share of their calls of Alarm that do so. */
const ALARMING_CHANCE = 0.3;
const RAISE_CHANCE = 0.7;
/** An alarm is cleared after at most this many steps, since it makes most other calls fail. */
const RAISED_STEPS_MAX = 12;
/** Share of the programs that begin with a revision whose events come in fragments. */
const FRAGMENT_CHANCE = 0.05;
/** Shares of the programs that enable authentication, and of those that use the gateway. */
const AUTH_CHANCE = 0.3;
const GATEWAY_CHANCE = 0.25;

/** Messages that are never damaged, because the effect would show later or not at all. */
const NEVER_DAMAGED: ReadonlySet<Call> = new Set([
  "Alarm",
  "Watch",
  "LeaseKeepAlive",
  "LeaseGrant",
  "Lock",
  "Campaign",
  "Proclaim",
]);

/**
 * Functions that make the programs of a run, so that each program is only made when it is needed.
 */
export type Programs = readonly (() => readonly Step[])[];

/**
 * The programs of a run. The one at a given index is always the same for the same seed, whatever
 * `count` is. The steps are spread over `members`.
 */
export function programsOf(seed: number, count: number, members = 1): Programs {
  const prng = new Prng(seed);
  return Array.from({ length: count }, (_, number) => {
    const own = prng.uint32();
    const choosesLeases = number % BLOCK_PROGRAMS === BLOCK_PROGRAMS - 1;
    return () => spread(generateProgram(own, { choosesLeases }), own, members);
  });
}

/**
 * Makes the program for a seed. Each has its own mix of calls, since a program without compactions
 * or deletions reaches other states than one with everything. With `choosesLeases`, the servers
 * choose ids of leases; their hashes differ from then on.
 */
function generateProgram(
  seed: number,
  { choosesLeases = false, steps = PROGRAM_STEPS } = {},
): Step[] {
  const prng = new Prng(seed);
  const values = new Values(prng);
  const makers = new Makers(values);
  const weights = drawWeights(values, choosesLeases);
  const isAlarming = values.chance(ALARMING_CHANCE);
  if (isAlarming) weights.push(ALARMING);
  /** Steps that clear the raised alarms, each with the number of steps until it comes. */
  const clearing: { step: Step; left: number }[] = [];
  const program = values.chance(FRAGMENT_CHANCE) ? makeLargeRevision(values) : [];
  while (program.length < steps) {
    for (const each of clearing) each.left -= 1;
    const at = clearing.findIndex(({ left }) => left <= 0);
    if (at >= 0) {
      program.push(clearing.splice(at, 1)[0]!.step);
      continue;
    }
    const call = drawCall(prng, weights);
    if (isAlarming && call === "Alarm" && values.chance(RAISE_CHANCE)) {
      const fields = alarmFields(values);
      program.push({ call, fields: { action: ACTIVATE, ...fields } });
      const step: Step = { call, fields: { action: DEACTIVATE, ...fields } };
      clearing.push({ step, left: values.prng.between(1, RAISED_STEPS_MAX) });
      continue;
    }
    const step = call === "Watch" ? makeWatchStep(values) : { call, fields: makers.make(call) };
    // When the servers have chosen different ids for a lease, a changed byte may be wrong for one
    // and right for the other.
    const mayBeDamaged = !NEVER_DAMAGED.has(call) && !choosesLeases;
    const isDamaged = values.chance(DAMAGE_CHANCE) && mayBeDamaged;
    program.push(isDamaged ? { ...step, damage: drawDamage(values, call) } : step);
  }
  program.push(...clearing.map(({ step }) => step));
  const all = values.chance(AUTH_CHANCE) ? withAuth(program, values) : program;
  return (values.chance(GATEWAY_CHANCE) ? withGateway(all, values) : all).flatMap(withinLockRules);
}

/** Sends half of the steps as JSON. RangeStream has no route, and Watch calls stay on gRPC. */
function withGateway(program: readonly Step[], values: Values): Step[] {
  return program.map((step) => {
    const needsGrpc = step.damage !== undefined || ["RangeStream", "Watch"].includes(step.call);
    return needsGrpc || values.chance(0.5) ? step : { ...step, viaGateway: true };
  });
}

/**
 * Draws a change of the encoded request. Writes are only cut or extended: a changed byte could
 * create more keys than `KEYS` allows for.
 */
function drawDamage(values: Values, call: Call): Damage {
  const kind = values.prng.below(3);
  const isWrite = call === "Put" || call === "Txn";
  if (kind === 0 || (kind === 1 && isWrite)) return { kind: "cut", keep: values.prng.float() };
  if (kind === 1) {
    return { kind: "byte", at: values.prng.float(), value: values.prng.below(256) };
  }
  const bytes = new Uint8Array(values.prng.between(1, 6));
  values.prng.fill(bytes);
  return { kind: "append", bytes };
}
