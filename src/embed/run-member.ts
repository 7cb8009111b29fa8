import { type Member, startMember, type StartTuning } from "../member/member.ts";
import type { Logger } from "../platform/logger.ts";
import { nodePlatform } from "../platform/node/platform.ts";
import type { Platform } from "../platform/platform.ts";
import type { MemberConfig } from "../replica/config.ts";

/** The default for embedded members: faults are reported through `closed`, not on a console. */
export const SILENT: Logger = {
  enabled: () => false,
  log: () => {},
  with: () => SILENT,
};

/**
 * Starts a member from a complete configuration, and closes `platform` when the member has closed
 * or has failed to start.
 * @throws StartError, WalError, DiskError, or the reason of `signal`, by rejection.
 */
export async function runMember(
  config: MemberConfig,
  tuning: StartTuning = {},
  platform: Platform & { close(): void } = nodePlatform(SILENT),
): Promise<Member> {
  try {
    const member = await startMember(config, platform, tuning);
    void member.closed.then(() => platform.close());
    return member;
  } catch (error) {
    platform.close();
    throw error;
  }
}
