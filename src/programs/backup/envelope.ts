// The format of every file in a target:
//
//   plain:      "skeinbk1" 0x00                  zstd(content)                   SHA-256
//   encrypted:  "skeinbk1" 0x01 keyId[16] salt[32] AES-256-GCM(zstd(content)) tag  SHA-256
//
// The SHA-256 and the file's key also cover its name, so files cannot be swapped.

import { createCipheriv, createDecipheriv, createHash, hkdfSync, randomBytes } from "node:crypto";
import { promisify } from "node:util";
import { zstdCompress, zstdDecompress } from "node:zlib";
import { bufferText } from "../../base/text.ts";
import { keyId } from "../../platform/node/encryption-key.ts";
import { BackupError } from "./target.ts";

const MAGIC = Buffer.from("skeinbk1");
const PLAIN = 0;
const ENCRYPTED = 1;
const KEY_ID_BYTES = 16;
const SALT_BYTES = 32;
const KEY_BYTES = 32;
const TAG_BYTES = 16;
const CHECKSUM_BYTES = 32;
/** Each file has its own key, which encrypts one message. So the nonce can be constant. */
const NONCE = Buffer.alloc(12);

/** Master keys, of which the first encrypts; null for a target without encryption. */
export type BackupKeys = readonly Uint8Array[] | null;

/** A file is missing, or is not what was written. */
export class DamagedBackupError extends BackupError {
  override readonly name = "DamagedBackupError";
}

/** A rejection handler that turns a DamagedBackupError into null. */
export function ifDamaged(error: unknown): null {
  if (error instanceof DamagedBackupError) return null;
  throw error;
}

/** Compresses, encrypts and checksums the content of the file `name`. */
export async function seal(name: string, content: Uint8Array, keys: BackupKeys): Promise<Buffer> {
  const packed = await promisify(zstdCompress)(content);
  const body = keys === null ? [Buffer.of(PLAIN), packed] : encrypt(name, packed, keys[0]!);
  const parts = [MAGIC, ...body];
  return Buffer.concat([...parts, checksum(name, parts)]);
}

/**
 * The inverse of `seal`.
 * @throws DamagedBackupError; BackupError if `keys` are not those of the file.
 */
export async function unseal(name: string, file: Uint8Array, keys: BackupKeys): Promise<Buffer> {
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.length).subarray(0, -CHECKSUM_BYTES);
  if (!hasValidChecksum(name, file)) {
    throw new DamagedBackupError(`${name} is damaged or truncated: its checksum does not match`);
  }
  if (!MAGIC.equals(bytes.subarray(0, MAGIC.length))) {
    throw new BackupError(`${name} has an unknown format; use the version of Skein that wrote it`);
  }
  const body = bytes.subarray(MAGIC.length + 1);
  if (bytes[MAGIC.length] === ENCRYPTED)
    return promisify(zstdDecompress)(decrypt(name, body, keys));
  // Otherwise anyone who can write to the target could replace an encrypted file.
  if (keys !== null) {
    const remedy = "leave out the backup key, or use a new target for encrypted backups";
    throw new BackupError(`${name} is not encrypted; ${remedy}`);
  }
  return promisify(zstdDecompress)(body);
}

/** True if the file is as `seal` made it for this name. It needs no key. */
export function hasValidChecksum(name: string, file: Uint8Array): boolean {
  const bytes = file.subarray(0, -CHECKSUM_BYTES);
  return checksum(name, [bytes]).equals(file.subarray(bytes.length));
}

/** True if the file begins as a result of `seal` does. The rest may be damaged. */
export function isSealed(file: Uint8Array): boolean {
  return MAGIC.equals(file.subarray(0, MAGIC.length));
}

/** The id of the key that a sealed file needs; null if it is not encrypted. */
export function keyIdOf(file: Uint8Array): string | null {
  if (file[MAGIC.length] !== ENCRYPTED) return null;
  const start = MAGIC.length + 1;
  return bufferText(Buffer.from(file.subarray(start, start + KEY_ID_BYTES)), 0, KEY_ID_BYTES);
}

function encrypt(name: string, packed: Buffer, masterKey: Uint8Array): Buffer[] {
  const salt = randomBytes(SALT_BYTES);
  const cipher = createCipheriv("aes-256-gcm", fileKey(name, masterKey, salt), NONCE);
  const header = [Buffer.of(ENCRYPTED), Buffer.from(keyId(masterKey)), salt];
  return [...header, cipher.update(packed), cipher.final(), cipher.getAuthTag()];
}

function decrypt(name: string, body: Buffer, keys: BackupKeys): Buffer {
  const id = bufferText(body, 0, KEY_ID_BYTES);
  const masterKey = keys?.find((key) => keyId(key) === id);
  if (masterKey === undefined) {
    const remedy = "give it with --backup-key-file or --backup-key-command";
    throw new BackupError(`${name} is encrypted with the key ${id}; ${remedy}`);
  }
  const start = KEY_ID_BYTES + SALT_BYTES;
  const key = fileKey(name, masterKey, body.subarray(KEY_ID_BYTES, start));
  const decipher = createDecipheriv("aes-256-gcm", key, NONCE, { authTagLength: TAG_BYTES });
  try {
    decipher.setAuthTag(body.subarray(-TAG_BYTES));
    return Buffer.concat([decipher.update(body.subarray(start, -TAG_BYTES)), decipher.final()]);
  } catch {
    throw new DamagedBackupError(`${name} was changed by someone without the key`);
  }
}

/** A copy must be valid under the name of its original, which it may have to replace. */
function boundName(name: string): string {
  return name.replace(/\.copy$/, "");
}

function fileKey(name: string, masterKey: Uint8Array, salt: Uint8Array): Buffer {
  return Buffer.from(
    hkdfSync("sha256", masterKey, salt, `skein backup ${boundName(name)}`, KEY_BYTES),
  );
}

function checksum(name: string, parts: readonly Uint8Array[]): Buffer {
  const hash = createHash("sha256").update(`${boundName(name)}\0`);
  for (const part of parts) hash.update(part);
  return hash.digest();
}
