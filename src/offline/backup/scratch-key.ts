import { nodeCiphers } from "../../platform/node/ciphers.ts";
import { EncryptedDisk } from "../../storage/encryption/encrypted-disk.ts";
import { MasterKeys } from "../../storage/encryption/header.ts";
import type { World } from "../world.ts";

const KEY_BYTES = 32;

/** Encrypts with a key that is then forgotten, so that temporary files reveal no secrets. */
export function withScratchKey(world: World): World {
  const keys = new MasterKeys(nodeCiphers, [nodeCiphers.randomBytes(KEY_BYTES)]);
  return { ...world, disk: new EncryptedDisk(world.disk, keys) };
}
