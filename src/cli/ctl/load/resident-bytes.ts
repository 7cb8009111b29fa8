import { once } from "node:events";
import { type IncomingMessage, request as httpRequest } from "node:http";
import { request as httpsRequest } from "node:https";
import { text } from "node:stream/consumers";
import type { TlsOptions } from "../../../client/index.ts";
import { httpsOptions } from "../../../client/tls.ts";
import { parseEndpoint } from "../../../client/transport/endpoint.ts";
import type { Parsed } from "../../../base/go/go-number.ts";
import { fromByteString, toByteString } from "../../../base/go/go-text.ts";

const METRIC = "process_resident_memory_bytes";

/** Reads a member's resident memory from `/metrics`. `endpoint` and the error are byte strings. */
export async function residentBytes(
  endpoint: string,
  tls: TlsOptions | undefined,
  timeoutMs: number,
): Promise<Parsed<number>> {
  try {
    const { target, tls: usesTls } = parseEndpoint(fromByteString(endpoint), tls !== undefined);
    const options = {
      ...(target.kind === "unix" ? { socketPath: target.path } : target),
      path: "/metrics",
      agent: false,
      signal: AbortSignal.timeout(Math.ceil(timeoutMs)),
      ...(usesTls && httpsOptions(tls ?? {})),
    };
    const request = (usesTls ? httpsRequest : httpRequest)(options).end();
    const [response] = (await once(request, "response")) as [IncomingMessage];
    // From here on, the response reports a failure.
    request.on("error", () => {});
    const value = Number(new RegExp(`^${METRIC} (\\S+)`, "m").exec(await text(response))?.[1]);
    return value > 0 ? { value } : { error: `could not find: ${METRIC}` };
  } catch (error) {
    return { error: toByteString(`fetch error: ${(error as Error).message}`) };
  }
}
