import type { TlsOptions } from "../../../client/index.ts";
import { parseEndpoint } from "../../../client/transport/endpoint.ts";
import type { Parsed } from "../../../base/go/go-number.ts";
import { fromByteString, toByteString } from "../../../base/text.ts";
import { sendHttp } from "../../../programs/common/http-client.ts";

const METRIC = "process_resident_memory_bytes";

/** Reads a member's resident memory from `/metrics`. `endpoint` and the error are byte strings. */
export async function residentBytes(
  endpoint: string,
  tls: TlsOptions | undefined,
  timeoutMs: number,
): Promise<Parsed<number>> {
  try {
    const member = parseEndpoint(fromByteString(endpoint), tls !== undefined);
    const signal = AbortSignal.timeout(Math.ceil(timeoutMs));
    const { body } = await sendHttp(member, { path: "/metrics", tls, signal });
    const value = Number(new RegExp(`^${METRIC} ([^ \n]+)`, "m").exec(String(body))?.[1]);
    return value > 0 ? { value } : { error: `could not find: ${METRIC}` };
  } catch (error) {
    return { error: toByteString(`fetch error: ${(error as Error).message}`) };
  }
}
