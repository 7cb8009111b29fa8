// `--enable-v2`. Loaded only with that flag.

import type { HttpMount } from "../../edge/http/routes.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import { localClient } from "../../member/local-client.ts";
import { type Member, startMember } from "../../member/member.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { V2Api } from "../../tools/v2/v2-api.ts";

/** Space for the transaction around a value of `--max-request-bytes`, which the member refuses. */
const OVERHEAD_BYTES = 512 * 1024;

/** Starts a member that also serves `/v2`. */
export async function startMemberWithV2(config: MemberConfig, platform: Platform): Promise<Member> {
  let api: V2Api | null = null;
  const handle: HttpMount["handle"] = (request, response, cors) => {
    if (api !== null) return api.handle(request, response, cors);
    response.send(errorReply(503, "the member is starting"));
    return null;
  };
  const member = await startMember(config, platform, { mounts: [{ path: "/v2", handle }] });
  const { clock, logger, metrics } = platform;
  const callers = localClient(member, { maxSendBytes: config.maxRequestBytes + OVERHEAD_BYTES });
  // Like lease expiry, the expiry of v2 nodes runs as root. No caller's request uses this client.
  const service = localClient({ connect: () => member.connect("root") });
  api = new V2Api({
    callers,
    service,
    clock,
    logger,
    metrics,
    memory: member.memory.account("v2"),
  });
  const close = member.close.bind(member);
  // Watches end first, so that the shutdown does not wait for them.
  member.close = () => (api.close(), close());
  void member.closed.then(() => {
    api.close();
    callers.close();
    service.close();
  });
  return member;
}
