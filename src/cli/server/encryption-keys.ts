// Loaded only if a key is configured.

import { nodeCiphers } from "../../platform/node/ciphers.ts";
import { isLink } from "../../platform/node/disk/file-status.ts";
import { loadKeys } from "../../platform/node/encryption-key.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Gauge } from "../../platform/metrics.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { checkMember, EncryptionError } from "../../storage/encryption/directory.ts";
import { EncryptedDisk } from "../../storage/encryption/encrypted-disk.ts";
import { MasterKeys } from "../../storage/encryption/header.ts";
import { rotateKeys, type Rotation } from "../../storage/encryption/rotation.ts";

/** The encrypting disk of one member, and the rotation of its master key. */
export class Encryption {
  readonly disk: EncryptedDisk;
  readonly #config: MemberConfig;
  readonly #logger: Logger;
  readonly #hasFailed: Gauge;
  #onStarted: () => void = () => {};
  /** Rotations run one after the other, and only once the member has locked its files. */
  #queue = new Promise<void>((resolve) => (this.#onStarted = resolve));
  #isClosed = false;

  private constructor(config: MemberConfig, { disk, logger, metrics }: Platform, keys: MasterKeys) {
    this.disk = new EncryptedDisk(disk, keys);
    this.#config = config;
    this.#logger = logger;
    this.#hasFailed = metrics.gauge({
      name: "skein_encryption_reload_failed",
      help: "1 if the last reload or rotation of the encryption keys has failed.",
    });
  }

  /** @throws KeyError, EncryptionError or DiskError, by rejection. */
  static async open(config: MemberConfig, platform: Platform): Promise<Encryption> {
    const keys = await masterKeysOf(config);
    checkMember(platform.disk, config, keys);
    platform.logger.log("info", "encryption at rest is enabled", { "key-ids": keys.ids });
    return new Encryption(config, platform, keys);
  }

  /** Call when the member runs. Begins a rotation if earlier keys were given too. */
  started(closed: Promise<unknown>): void {
    this.#onStarted();
    void closed.then(() => (this.#isClosed = true));
    if (this.disk.keys.ids.length > 1) this.#rotate(() => this.disk.keys).catch(() => {});
  }

  /**
   * Loads the keys again. Resolves when all files need only the first one. Logs the outcome.
   * Rejects if the keys cannot be loaded or do not open the files; the member then keeps its keys.
   */
  reload(): Promise<void> {
    return this.#rotate(() => masterKeysOf(this.#config));
  }

  #rotate(load: () => MasterKeys | Promise<MasterKeys>): Promise<void> {
    const rotation = this.#queue.then(async () => {
      await this.#rotateTo(await load());
      this.#hasFailed.set(0);
    });
    this.#queue = rotation.catch((error: Error) => {
      this.#hasFailed.set(1);
      const remedy = error instanceof EncryptionError ? error.remedy : "Keep the earlier keys.";
      const fields = { error: error.message, remedy };
      this.#logger.log("error", "failed to rotate the encryption key", fields);
    });
    return rotation;
  }

  async #rotateTo(keys: MasterKeys): Promise<void> {
    if (this.#isClosed) throw new Error("the member is closed");
    // After a crash in the middle, the member must be able to start with these keys.
    checkMember(this.disk.inner, this.#config, keys);
    this.disk.keys = keys;
    const { dataDir, walDir } = this.#config;
    const { skipped, replacedKeyIds } = await new Promise<Rotation>((resolve, reject) => {
      rotateKeys(this.disk, { dataDir, walDir, isLink }, (error, rotation) =>
        error === null ? resolve(rotation) : reject(error),
      );
    });
    if (skipped.length > 0) {
      this.#logger.log("warn", "the key rotation skipped paths that this member has not made", {
        paths: skipped,
        remedy: "If they hold encrypted files that you need, keep a copy of the earlier keys.",
      });
    }
    if (replacedKeyIds.length === 0) {
      this.#logger.log("warn", "the encryption key is unchanged; the files need the first key", {
        "key-id": keys.ids[0],
        remedy: "Keep the first key. To rotate, put a new key in a line before it, and reload.",
      });
      return;
    }
    this.#logger.log("info", "rotated the encryption key; earlier keys can be removed", {
      "key-id": keys.ids[0],
      "replaced-key-ids": replacedKeyIds,
    });
  }
}

async function masterKeysOf({ encryptionKey }: MemberConfig): Promise<MasterKeys> {
  return new MasterKeys(nodeCiphers, (await loadKeys(encryptionKey))!);
}
