import { compareBytes } from "../../base/text.ts";
import {
  decodeRole,
  decodeUser,
  encodeRoleToBytes,
  encodeUserToBytes,
  type Role,
  type User,
} from "../../proto/gen/authpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { PlainBackend, BackendReader } from "../backend/backend.ts";
import { DAMAGED_FILE_REMEDY } from "../damage-remedy.ts";
import {
  deleteEntry,
  keysOf,
  numberBytes,
  numberOf,
  readEntry,
  textOf,
  writeEntry,
} from "./entry.ts";
import { type Place, SchemaError } from "./error.ts";

type AuthBucket = "authUsers" | "authRoles";

const AUTH_ENABLED: Place = { bucket: "auth", key: "authEnabled" };
const AUTH_REVISION: Place = { bucket: "auth", key: "authRevision" };
const FIRST = 1;
const INVALID_NAME_REMEDY =
  "If etcd 3.5 or 3.6 has stored this name, start that etcd again, and delete the user or role. " +
  `Otherwise: ${DAMAGED_FILE_REMEDY}`;

/**
 * Writes the initial auth revision if none is stored, as etcd does at every start. Without it,
 * Maintenance.Hash would differ from etcd's.
 */
export function beginAuthRevision(backend: PlainBackend): void {
  if (readEntry(backend, AUTH_REVISION) !== null) return;
  writeEntry(backend, AUTH_REVISION, numberBytes(FIRST));
}

/**
 * The auth revision.
 * @throws SchemaError if it is malformed.
 */
export function readAuthRevision(reader: BackendReader): number {
  const value = readEntry(reader, AUTH_REVISION);
  return value === null ? FIRST : numberOf(AUTH_REVISION, value);
}

/** Increments the auth revision in the open batch. */
export function raiseAuthRevision(backend: PlainBackend): void {
  writeEntry(backend, AUTH_REVISION, numberBytes(readAuthRevision(backend) + 1));
}

/**
 * Whether authentication is on.
 * @throws SchemaError for anything but one byte, 1 or 0, as it must not be taken for "off".
 */
export function isAuthEnabled(reader: BackendReader): boolean {
  const value = readEntry(reader, AUTH_ENABLED);
  if (value === null) return false;
  if (value.length === 1 && value[0]! <= 1) return value[0] === 1;
  throw new SchemaError(AUTH_ENABLED, "the value is neither 00 nor 01");
}

/** Enables or disables authentication in the open batch. */
export function writeAuthEnabled(backend: PlainBackend, isEnabled: boolean): void {
  writeEntry(backend, AUTH_ENABLED, Uint8Array.of(isEnabled ? 1 : 0));
}

/**
 * Reads all three buckets, so that damage shows at the start and not in a client's call.
 * @throws SchemaError.
 */
export function checkAuthBuckets(reader: BackendReader): void {
  isAuthEnabled(reader);
  readAuthRevision(reader);
  for (const name of readNames(reader, "authUsers")) readUser(reader, name);
  for (const name of readNames(reader, "authRoles")) readRole(reader, name);
}

/** Names of all users or roles, in bytewise order. @throws SchemaError when one is not UTF-8. */
export function readNames(reader: BackendReader, bucket: AuthBucket): string[] {
  return keysOf(reader, bucket).map((key) => textOf({ bucket, key }, key, INVALID_NAME_REMEDY));
}

/** A copy of the user; null when there is none. @throws SchemaError when it is damaged. */
export function readUser(reader: BackendReader, name: string): User | null {
  return readRecord(reader, "authUsers", name, decodeUser);
}

/** Puts the user into the open batch, in place of the one with that name. */
export function writeUser(backend: PlainBackend, user: User): void {
  backend.put("authUsers", user.name, encodeUserToBytes(user));
}

/** Deletes the user in the open batch; false when there was none. */
export function removeUser(backend: PlainBackend, name: string): boolean {
  return deleteEntry(backend, { bucket: "authUsers", key: name });
}

/** A copy of the role; null when there is none. @throws SchemaError when it is damaged. */
export function readRole(reader: BackendReader, name: string): Role | null {
  return readRecord(reader, "authRoles", name, decodeRole);
}

/** Puts the role into the open batch, in place of the one with that name. */
export function writeRole(backend: PlainBackend, role: Role): void {
  backend.put("authRoles", role.name, encodeRoleToBytes(role));
}

/** Deletes the role in the open batch; false when there was none. */
export function removeRole(backend: PlainBackend, name: string): boolean {
  return deleteEntry(backend, { bucket: "authRoles", key: name });
}

function readRecord<T extends User | Role>(
  reader: BackendReader,
  bucket: AuthBucket,
  name: string,
  decode: (bytes: Uint8Array, start: number, end: number) => T,
): T | null {
  const place = { bucket, key: new TextEncoder().encode(name) };
  const value = readEntry(reader, place);
  if (value === null) return null;
  try {
    const record = decode(value, 0, value.length);
    if (compareBytes(record.name, place.key) === 0) return record;
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
  }
  throw new SchemaError(place, "the entry is not a user or role under its own name");
}
