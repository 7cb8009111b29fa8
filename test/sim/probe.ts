import { MetricsRegistry } from "../../src/base/metrics/registry.ts";
import { Health } from "../../src/edge/http/health.ts";
import { healthSource } from "../../src/member/health-source.ts";
import type { HttpReply } from "../../src/platform/http.ts";
import type { SimMember } from "./sim-member.ts";

/**
 * Requests `/health`, `/readyz` or `/livez`, with any query, from a simulated member. `done` gets
 * the status and the body, as in "200 ok". It is never called if the member dies first.
 */
export function probe(member: SimMember, target: string, done: (answer: string) => void): void {
  const health = new Health(healthSource(member.host, member.dispatcher), new MetricsRegistry());
  const { pathname, searchParams } = new URL(target, "http://member");
  const respond = ({ status, body }: HttpReply): void => done(`${status} ${String(body)}`);
  if (pathname === "/health") health.health(searchParams, respond);
  else health.probe(pathname, searchParams, respond);
}
