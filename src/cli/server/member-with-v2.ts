// `--enable-v2`. Loaded only with that flag.

import type { HttpMount } from "../../edge/http/routes.ts";
import { localClient } from "../../member/local-client.ts";
import { type Member, startMember, type StartTuning } from "../../member/member.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { V2Api } from "../../programs/v2/v2-api.ts";
import { type Exchange, type ExchangeHandler, Exchanges } from "../../edge/http/exchange.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";

/** Space for the transaction around a value of `--max-request-bytes`, which the member refuses. */
const OVERHEAD_BYTES = 512 * 1024;

/** Starts a member that also serves `/v2`. */
export async function startMemberWithV2(
  config: MemberConfig,
  platform: Platform,
  { authRequiredBy }: StartTuning = {},
): Promise<Member> {
  let api: V2Api | null = null;
  // As in etcd, requests wait until the member is ready.
  const held = new Set<Exchange>();
  const serve: ExchangeHandler = async (exchange) => {
    held.add(exchange);
    await exchange.until(() => api !== null).finally(() => held.delete(exchange));
    return api!.handle(exchange);
  };
  const mounts = (own: ProcessPlatform): HttpMount[] => {
    const exchanges = new Exchanges(own);
    return [{ path: "/v2", handle: (...http) => exchanges.serve(serve, ...http) }];
  };
  const trustedProxies = [...config.trustedProxies, "in-process"];
  const withV2: MemberConfig = { ...config, trustedProxies, servesV2: true };
  const member = await startMember(withV2, platform, { mounts, authRequiredBy });
  const { clock, logger, metrics } = platform;
  if (config.autoCompaction.mode === "off") {
    logger.log("warn", "v2 writes keep their old values, and will fill the database's quota", {
      remedy: "Set --auto-compaction-retention, such as 1h, unless a v3 client compacts.",
    });
  }
  const callers = localClient(member, { maxSendBytes: config.maxRequestBytes + OVERHEAD_BYTES });
  // Like lease expiry, the expiry of v2 nodes runs as root. No caller's request uses this client.
  const { memory } = member;
  const service = localClient({ connect: () => member.connect("root") });
  api = new V2Api({ callers, service, clock, logger, metrics, memory });
  for (const exchange of held) exchange.wake();
  const close = member.close.bind(member);
  // Watches end first, so that the shutdown does not wait for them.
  member.close = () => {
    api.close();
    return close();
  };
  void member.closed.then(() => {
    api.close();
    callers.close();
    service.close();
  });
  return member;
}
