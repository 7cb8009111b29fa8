// The writes of `/v1/agent`: instances and checks on this agent's node, and the node's own end.

import { HttpError } from "../../../edge/http/exchange.ts";
import {
  addChecks,
  addService,
  refuseReserved,
  removeService,
  setMaintenance,
} from "../local/changes.ts";
import { STATUSES } from "../model/catalog.ts";
import { AGENT_SERVICE_BODY, SINGLE_CHECK_BODY } from "../model/definitions.ts";
import { FORCED_TO_LEAVE } from "../model/repair.ts";
import type { Planner } from "../model/writer.ts";
import type { Need } from "../store/plan.ts";
import { AGENT_CHECK, type CheckRecord, OUTPUT_CHARACTERS_MAX } from "../store/records.ts";
import { strictStruct, text } from "../store/schema.ts";
import { agentKey, checkKey, nodeKey, rightOf, RIGHTS, serviceKey } from "../store/tables.ts";
import { EMPTY, type Reply } from "./replies.ts";
import type { ConsulRequest, Endpoints } from "./request.ts";

const UPDATE = strictStruct({ Status: text, Output: text });

const toWrite = (key: string): Need[] => [{ action: "put", key }];

/**
 * Changes the agent's own records, and restarts the TTLs of the checks with the ids `renewed`.
 *
 * Invariant: the plan that is applied is made after the last wait, and needs no other permission.
 */
async function writeLocal(
  request: ConsulRequest,
  planner: Planner<void>,
  renewed: readonly string[] = [],
  isHeartbeat = false,
): Promise<Reply> {
  const { local, mirror } = request.parts;
  const keys = renewed.map((id) => checkKey(request.node, id));
  const attempt = async (): Promise<Need[] | null> => {
    if (local.refusal !== null) throw new HttpError(500, local.refusal);
    const plan = local.records.newPlan();
    planner(plan);
    // The write will also replace what was registered through the catalog under the same id.
    const replaced = [...plan.writes.keys()].flatMap((key) => mirror.state.only(key));
    const needs = plan.needs.concat(replaced.flatMap((entry) => toWrite(rightOf(entry))));
    if (!request.isAuthorized(needs)) return needs;
    await local.commit(plan, keys, isHeartbeat);
    return null;
  };
  if (!local.isRestored) await request.awaitNode();
  for (let needs: Need[] | null = []; needs !== null; needs = await request.step(attempt))
    await request.authorize(needs);
  return EMPTY;
}

/** Probes count against the share of the user that has registered them. */
function owned({ user }: ConsulRequest, check: CheckRecord): CheckRecord {
  return check.Type === "ttl" ? check : { ...check, Owner: user ?? "" };
}

async function registerService(request: ConsulRequest): Promise<Reply> {
  const { service, checks } = await request.json(AGENT_SERVICE_BODY);
  const definition = { service, checks: checks.map((check) => owned(request, check)) };
  await request.authorize(toWrite(RIGHTS.service(service.Service)), true);
  return writeLocal(
    request,
    (plan) => addService(plan, request.node, definition, request.flag("replace-existing-checks")),
    checks.map(({ CheckID }) => CheckID),
  );
}

async function registerCheck(request: ConsulRequest): Promise<Reply> {
  const check = await request.json(SINGLE_CHECK_BODY);
  if (check.Name === "") throw new HttpError(400, "Missing check name");
  return writeLocal(request, (plan) => addChecks(plan, request.node, [owned(request, check)]), [
    check.CheckID,
  ]);
}

/** A heartbeat, which sets the state of a TTL check. */
async function report(
  request: ConsulRequest,
  Status: string,
  output = request.params.get("note") ?? "",
): Promise<Reply> {
  if (!STATUSES.includes(Status)) throw new HttpError(400, `Invalid check status: '${Status}'`);
  const key = checkKey(request.node, request.name);
  const planner: Planner<void> = (plan) => {
    const check = plan.get(key)?.record;
    if (check?.Type !== "ttl") {
      throw new HttpError(500, `CheckID "${request.name}" does not have associated TTL`);
    }
    plan.put(key, { ...check, Status, Output: output.slice(0, OUTPUT_CHARACTERS_MAX) });
  };
  try {
    return await writeLocal(request, planner, [request.name], true);
  } catch (error) {
    // A cluster that only reads, as in a switch-over, knows the user but cannot check a write.
    if (request.user && !(error instanceof HttpError)) request.parts.local.doubtsWrites = true;
    throw error;
  }
}

function maintain(request: ConsulRequest, serviceId: string): Promise<Reply> {
  const { node, params } = request;
  if (!params.get("enable")) throw new HttpError(400, "Missing value for enable");
  const reason = request.flag("enable") ? (params.get("reason") ?? "") : null;
  return writeLocal(request, (plan) => setMaintenance(plan, node, serviceId, reason));
}

async function reload(request: ConsulRequest): Promise<Reply> {
  const { local } = request.parts;
  await request.authorize(toWrite(RIGHTS.node(request.node)));
  await local.reload().catch((error: Error) => {
    throw new HttpError(500, `Failed to reload, so nothing has changed: ${error.message}`);
  });
  await local.flush();
  return EMPTY;
}

async function leave(request: ConsulRequest): Promise<Reply> {
  await request.authorize(toWrite(RIGHTS.node(request.node)));
  await request.parts.membership.leave();
  request.parts.onLeft();
  return EMPTY;
}

/** As in Consul, an agent that is alive keeps its node. */
async function forceLeave(request: ConsulRequest): Promise<Reply> {
  const name = request.required("node name");
  await request.write(
    (plan) => {
      const check = plan.get(checkKey(name, AGENT_CHECK));
      if (!check?.record.IsLocal)
        throw new HttpError(500, `agent: No node found with name '${name}'`);
      if (plan.get(agentKey(name))?.record.IsStopped ?? true) plan.delete(nodeKey(name));
      else plan.put(check.key, { ...check.record, Notes: FORCED_TO_LEAVE });
    },
    toWrite(RIGHTS.node(name)),
  );
  return EMPTY;
}

/** They need the cluster only to check a caller's permissions. Each answers with an empty body. */
export const LOCAL_WRITE_ENDPOINTS: Endpoints = {
  "PUT agent/service/register": registerService,
  "PUT agent/service/deregister/": (request) =>
    writeLocal(request, (plan) => {
      refuseReserved(request.node, serviceKey(request.node, request.name));
      removeService(plan, request.node, request.name);
    }),
  "PUT agent/service/maintenance/": (request) => maintain(request, request.required("service ID")),
  "PUT agent/maintenance": (request) => maintain(request, ""),
  "PUT agent/check/register": registerCheck,
  "PUT agent/check/deregister/": (request) =>
    writeLocal(request, (plan) => {
      refuseReserved(request.node, checkKey(request.node, request.name));
      plan.delete(checkKey(request.node, request.name));
    }),
  "PUT agent/check/pass/": (request) => report(request, "passing"),
  "PUT agent/check/warn/": (request) => report(request, "warning"),
  "PUT agent/check/fail/": (request) => report(request, "critical"),
  "PUT agent/check/update/": async (request) => {
    const { Status, Output } = await request.json(UPDATE, { isForDisplay: true });
    return report(request, Status, Output);
  },
  "PUT agent/reload": reload,
};

/** They remove a node from the catalog, with its instances and sessions. */
export const LEAVE_ENDPOINTS: Endpoints = {
  "PUT agent/leave": leave,
  "PUT agent/force-leave/": forceLeave,
};
