// An agent's own records and a catalog in memory, with a clock that only the test moves.

import { addService } from "../local/changes.ts";
import { LocalRecords } from "../local/records.ts";
import { AGENT_SERVICE_BODY } from "../model/definitions.ts";
import { WritePlan } from "../store/plan.ts";
import type { ConsulState, Stored } from "../store/state.ts";
import { checkKey } from "../store/tables.ts";

/** The records of the node `a`. Outputs wait for five seconds. */
export function testNode(wallStartMs = 1e12) {
  const clock = { nowMs: 0 };
  const records = new LocalRecords({
    node: "a",
    nowMs: () => clock.nowMs,
    wallMs: () => wallStartMs + clock.nowMs,
    outputDelayMs: 5000,
  });
  const check = (id: string) => records.state.get(checkKey("a", id))?.record;
  return {
    clock,
    records,
    check,
    register: (body: object, replaces = false): void =>
      records.change((plan) => addService(plan, "a", AGENT_SERVICE_BODY(body, ""), replaces)),
    beat: (id: string, Status = "passing", Output = ""): void => {
      records.change((plan) => plan.put(checkKey("a", id), { ...check(id), Status, Output }));
      records.renew(checkKey("a", id));
    },
    advance: (ms: number): void => {
      clock.nowMs += ms;
      records.advance();
    },
  };
}

/** Applies a plan as the cluster and a watch would. Returns the old and the new entries. */
export function applyPlan(state: ConsulState, planner: (plan: WritePlan) => void): Stored[] {
  const plan = new WritePlan(state, 0, 0);
  planner(plan);
  if (plan.writes.size > 0) state.revision += 1;
  return [...plan.writes].flatMap(([key, entry]) => {
    const before = state.only(key);
    const createRevision = before[0]?.createRevision ?? state.revision;
    state.set(key, entry && { ...entry, createRevision, modRevision: state.revision });
    const entries = [...before, ...state.only(key)];
    for (const each of entries) state.touch(each, state.revision);
    return entries;
  });
}
