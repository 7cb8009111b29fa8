/**
 * Skein's replicated settings, stored as one record in the `members` bucket under the unused id 0.
 * The value is deliberately not JSON. etcd parses every member at startup, so it cannot open the
 * database. A restore clears the bucket without parsing, so etcdutl can restore any snapshot.
 *
 * Invariant: the record exists while a feature is enabled, and while etcd would replay an entry
 * that it cannot apply as Skein did.
 */
import { assert } from "../../base/assert.ts";
import { joinBytes } from "../../base/span.ts";
import { CAPABILITIES } from "../../proto/features.ts";
import {
  type ClusterSettings,
  createClusterSettings,
  decodeClusterSettings,
  encodeClusterSettingsToBytes,
} from "../../proto/gen/skeinpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { PlainBackend, BackendReader } from "../backend/backend.ts";
import { deleteEntry, readEntry, writeEntry } from "./entry.ts";
import { SchemaError } from "./error.ts";

const SETTINGS = { bucket: "members", key: "0" } as const;
const MAGIC = new TextEncoder().encode("Skein settings\n");

/** Tells the settings record from the members in its bucket. */
export function isSettingsRecord(key: Uint8Array, value: Uint8Array): boolean {
  return key.length === 1 && key[0] === SETTINGS.key.charCodeAt(0) && hasMagic(value);
}

/**
 * Reads the settings; they are empty in the default mode.
 * @throws SchemaError if the record is malformed.
 */
export function readSettings(reader: BackendReader): ClusterSettings {
  const value = readEntry(reader, SETTINGS);
  if (value === null) return createClusterSettings();
  try {
    if (hasMagic(value)) return decodeClusterSettings(value, MAGIC.length, value.length);
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
  }
  throw new SchemaError(SETTINGS, "the value is not a settings record");
}

/** @throws SchemaError if the record is malformed, or enables a feature that this binary lacks. */
export function checkSettings(reader: BackendReader): void {
  const unknown = readSettings(reader).features.find((name) => !CAPABILITIES.includes(name));
  if (unknown === undefined) return;
  throw new SchemaError(
    SETTINGS,
    `feature ${JSON.stringify(unknown)} is enabled, and this version does not support it`,
    "Start the directory with a newer version of Skein.",
  );
}

/** Puts the settings into the open batch, or deletes the record if no feature is enabled. */
export function writeSettings(backend: PlainBackend, settings: ClusterSettings): void {
  if (settings.features.length > 0) {
    writeEntry(backend, SETTINGS, joinBytes([MAGIC, encodeClusterSettingsToBytes(settings)]));
    return;
  }
  assert(settings.deleteDenials.length === 0, "schema: delete denials without their feature");
  deleteEntry(backend, SETTINGS);
}

/** True if the database has the record, even one without features. */
export function hasSettingsRecord(reader: BackendReader): boolean {
  return readEntry(reader, SETTINGS) !== null;
}

/** Keeps etcd out until the next `writeSettings`, even if no feature is enabled. */
export function ensureSettingsRecord(backend: PlainBackend): void {
  if (!hasSettingsRecord(backend)) writeEntry(backend, SETTINGS, MAGIC);
}

function hasMagic(value: Uint8Array): boolean {
  return MAGIC.every((byte, at) => value[at] === byte);
}
