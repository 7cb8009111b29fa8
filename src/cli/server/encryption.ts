// Encryption at rest for a member on the real platform: the server program, or an embedded member.

import { DiskError } from "../../platform/disk.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { StartError } from "../../replica/start-error.ts";
import { checkMember, EncryptionError } from "../../storage/encryption/directory.ts";
import { hasEncryptionKey } from "../../storage/encryption/key-setting.ts";
import type { Encryption } from "./encryption-keys.ts";

/**
 * Loads the keys, and checks them against the member's files without changing any. Resolves with
 * null if no key is configured and the files are plain.
 * @throws StartError, KeyError or DiskError, by rejection.
 */
export async function openEncryption(
  config: MemberConfig,
  platform: Platform,
): Promise<Encryption | null> {
  try {
    if (hasEncryptionKey(config)) {
      return await (await import("./encryption-keys.ts")).Encryption.open(config, platform);
    }
    checkMember(platform.disk, config, null);
  } catch (error) {
    if (error instanceof EncryptionError) throw new StartError(error.message, error.remedy, error);
    // Without a key, the member's own start explains a directory that cannot be read.
    if (hasEncryptionKey(config) || !(error instanceof DiskError)) throw error;
  }
  return null;
}
