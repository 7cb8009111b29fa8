import type { ReportedCluster } from "../../replica/bootstrap/member-list.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { StartError } from "../../replica/start-error.ts";
import { hasEncryptionKey } from "../../storage/encryption/key-setting.ts";

/**
 * Keeps a member with an empty directory from storing an encrypted cluster's data in plain text,
 * because its key flag was forgotten. A member that has joined is never checked again, so that
 * encrypting the others one by one cannot stop it. @throws StartError
 */
export function requireEncryptionKey(config: MemberConfig, reported: ReportedCluster): void {
  if (!reported.isEncrypted || hasEncryptionKey(config) || config.allowUnencrypted) return;
  throw new StartError(
    "a member of this cluster encrypts its files, but this new member has no encryption key",
    "Give --encryption-key-file or --encryption-key-command. To store the data in plain text " +
      "here, start once with --allow-unencrypted.",
  );
}
