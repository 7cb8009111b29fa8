import type { ConfState } from "../../raft/types.ts";
import type { Backend, BackendReader } from "../backend/backend.ts";
import { readEntry, writeEntry } from "./entry.ts";
import type { Place } from "./error.ts";
import { GoRecord } from "./go-json.ts";

const CONF_STATE: Place = { bucket: "meta", key: "confState" };

/**
 * The last applied Raft configuration; null if none is stored. Use it only for comparison: etcd
 * never starts from it, and a restore leaves it stale.
 * @throws SchemaError if it is malformed.
 */
export function readConfState(reader: BackendReader): ConfState | null {
  const value = readEntry(reader, CONF_STATE);
  if (value === null) return null;
  const record = new GoRecord(CONF_STATE, value);
  return {
    voters: record.ids("voters"),
    learners: record.ids("learners"),
    votersOutgoing: record.ids("voters_outgoing"),
    learnersNext: record.ids("learners_next"),
    autoLeave: record.flag("auto_leave"),
  };
}

/**
 * Puts the configuration into the open batch, keeping the order of ids. As in etcd, empty lists are
 * omitted and `auto_leave` is always written.
 */
export function writeConfState(backend: Backend, state: ConfState): void {
  const lists: readonly [string, readonly bigint[]][] = [
    ["voters", state.voters],
    ["learners", state.learners],
    ["voters_outgoing", state.votersOutgoing],
    ["learners_next", state.learnersNext],
  ];
  const fields = lists
    .filter(([, ids]) => ids.length > 0)
    .map(([name, ids]) => `"${name}":[${ids.join(",")}]`);
  fields.push(`"auto_leave":${state.autoLeave}`);
  writeEntry(backend, CONF_STATE, `{${fields.join(",")}}`);
}
