import { stat } from "node:fs/promises";
import { KeyError, keyId, type KeySource, loadKeys } from "../../platform/node/encryption-key.ts";

/** A key command may call a service that charges or audits each request, so it runs seldom. */
const COMMAND_INTERVAL_MS = 600_000;

/**
 * Notices that the key with which a running backup encrypts was removed from its source, as at the
 * end of a rotation. Nobody could then restore what it writes.
 */
export class KeyCheck {
  /** Why the backups may not be restorable, or null. */
  problem: string | null = null;
  readonly #source: KeySource;
  readonly #usedId: string;
  #ranMs: number;

  /** `nowMs` is a monotonic time. */
  constructor(source: KeySource, usedId: string, nowMs: number) {
    this.#source = source;
    this.#usedId = usedId;
    this.#ranMs = nowMs;
  }

  /** Call every few seconds. A source that cannot be read, or read again, changes nothing. */
  async run(nowMs: number): Promise<void> {
    const { file = "" } = this.#source;
    if (file === "" && nowMs - this.#ranMs < COMMAND_INTERVAL_MS) return;
    this.#ranMs = nowMs;
    if (file !== "" && (await stat(file).catch(() => null))?.isFile() !== true) return;
    try {
      const ids = (await loadKeys(this.#source))!.map(keyId);
      this.problem = ids.includes(this.#usedId)
        ? null
        : `the backups are encrypted with the key ${this.#usedId}, which its source no longer ` +
          "has; put it back after the new key, and restart this process";
    } catch (error) {
      if (!(error instanceof KeyError)) throw error;
    }
  }
}
