import { nodePlatform } from "../platform/node/platform.ts";
import type { Logger } from "../platform/logger.ts";
import type { Platform } from "../platform/platform.ts";
import type { MemberConfig } from "../replica/config.ts";
import { type Member, startMember as startOn } from "./member.ts";

/**
 * The default for embedded members: faults are reported through `Member.closed`, not on a console.
 */
const SILENT: Logger = {
  enabled: () => false,
  log: () => {},
  with: () => SILENT,
};

/** How a member is started. */
export interface StartOptions {
  /** Disk, network, clock and the like; the real ones when absent. */
  readonly platform?: Platform;
  /**
   * Aborts the start, which otherwise waits for a quorum indefinitely. Has no effect once the
   * member serves.
   */
  readonly signal?: AbortSignal;
}

/**
 * Starts one member in this process and resolves when it serves. Without `platform` it uses the
 * real disk and network, has its own disk thread, and logs nothing.
 * @throws StartError, WalError, DiskError, or the reason of `signal`, by rejection. Only the
 * member's files remain then.
 */
export async function startMember(
  config: MemberConfig,
  { platform, signal }: StartOptions = {},
): Promise<Member> {
  if (platform !== undefined) return startOn(config, platform, { signal });
  const own = nodePlatform(SILENT);
  try {
    const member = await startOn(config, own, { signal });
    void member.closed.then(() => own.close());
    return member;
  } catch (error) {
    own.close();
    throw error;
  }
}
