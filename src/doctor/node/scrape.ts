// A member's metrics need no login, so they can show who answers before a password is sent.

import { type Metrics, parseMetrics } from "../../base/metrics/scrape.ts";
import type { ClientOptions } from "../../client/index.ts";
import { parseEndpoint } from "../../client/transport/endpoint.ts";
import { sendHttp } from "../../programs/common/http-client.ts";
import { throwIfBug } from "../bugs.ts";
import { memberIdOf } from "../vitals.ts";

/** etcd's metrics have 200 kB, and 2 MB with `--metrics=extensive`. */
export const METRICS_BYTES_MAX = 16 * 2 ** 20;

interface Access {
  readonly client: ClientOptions;
  readonly timeoutMs: number;
}

/** The metrics at `url`; null if there are none that name a member. */
export async function scrape(url: string, { client, timeoutMs }: Access): Promise<Metrics | null> {
  const answer = await sendHttp(parseEndpoint(url, client.tls !== undefined), {
    path: "/metrics",
    tls: client.tls,
    signal: AbortSignal.timeout(timeoutMs),
    responseBytesMax: METRICS_BYTES_MAX,
  }).catch(throwIfBug);
  const metrics = parseMetrics(answer?.body.toString() ?? "");
  return memberIdOf(metrics) === undefined ? null : metrics;
}

/**
 * Whether the advertised `url` of a member may get the user's password or token. Behind a tunnel, a
 * URL such as `localhost` can lead to another cluster.
 */
export async function mayLogInAt(url: string, memberId: bigint, access: Access): Promise<boolean> {
  if (access.client.auth === undefined && access.client.token === undefined) return true;
  return memberIdOf((await scrape(url, access)) ?? new Map()) === memberId.toString(16);
}
