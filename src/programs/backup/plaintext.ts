// Keeps a backup without a key from storing, in plain text, what a member stores encrypted.

import { EtcdError } from "../../client/index.ts";
import type { Member, Session } from "./members.ts";
import { BackupError } from "./target.ts";

/** @throws BackupError if the member encrypts its files; EtcdError if it does not answer. */
export async function requireUnencrypted({
  client,
  signal,
}: Pick<Session, "client" | "signal">): Promise<void> {
  try {
    if (!(await client.settings.get({ serializable: true, signal })).isMemberEncrypted) return;
  } catch (error) {
    // etcd has no encryption at rest.
    if (error instanceof EtcdError && error.code === "Unimplemented") return;
    throw error;
  }
  throw new BackupError(
    "the member encrypts its files, but this backup would be plain text. Give --backup-key-file " +
      "or --backup-key-command, and a new target if this one has plain backups. " +
      "To store plain text, add --allow-unencrypted",
  );
}

/**
 * Checks the member that answers first, before the target is opened: that writes a plain catalog,
 * after which the target would refuse a key. A cluster that is down passes. @throws BackupError
 */
export async function checkFirstAnswer(
  members: readonly Member[],
  limit: AbortSignal,
): Promise<void> {
  const answered = new AbortController();
  const signal = AbortSignal.any([limit, answered.signal]);
  const check = async ({ client }: Member): Promise<void> => {
    try {
      await requireUnencrypted({ client, signal });
      answered.abort();
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
    }
  };
  await Promise.all(members.map(check));
}
