/** Sends gateway requests over HTTP/1.1 or HTTP/2. */
import { once } from "node:events";
import http from "node:http";
import type http2 from "node:http2";
import type { Readable } from "node:stream";

/** A request. A path without a leading slash is below `/v3/`. */
export interface Case {
  readonly path: string;
  readonly body: string | Buffer;
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Disconnect after this many lines of a stream. */
  readonly lines?: number;
}

export interface Answer {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: string;
}

/** `target` is `host:port` for HTTP/1.1, or an HTTP/2 session. */
export async function send(target: string | http2.ClientHttp2Session, each: Case): Promise<Answer> {
  const { method = "POST", headers = {}, lines = Infinity } = each;
  const path = each.path.startsWith("/") ? each.path : `/v3/${each.path}`;
  if (typeof target === "string") {
    const request = http.request(`http://${target}`, { path, method, headers }).end(each.body);
    const [response] = (await once(request, "response")) as [http.IncomingMessage];
    return {
      status: response.statusCode!,
      headers: response.headers,
      body: await read(response, lines),
    };
  }
  const stream = target.request(
    { ":path": path, ":method": method, ...headers },
    { endStream: false },
  );
  const [{ ":status": status, ...rest }] = await once(stream.end(each.body), "response");
  return { status, headers: rest, body: await read(stream, lines) };
}

async function read(stream: Readable, lines: number): Promise<string> {
  let body = "";
  let left = lines;
  for await (const chunk of stream.setEncoding("utf8") as AsyncIterable<string>) {
    body += chunk;
    left -= chunk.split("\n").length - 1;
    if (left <= 0) break;
  }
  return body;
}
