// Reads the reply to an HTTP check. Many such replies come from shell scripts, and Node's parser
// refuses much that Consul accepts. The connection is used once, so no reply can be smuggled.

import { bufferText, lossyText, trimAscii } from "../../../base/text.ts";
import { OUTPUT_CHARACTERS_MAX } from "../store/records.ts";

/** They bound the work for a hostile server. The rest of a longer line is dropped. */
const REPLY_BYTES_MAX = 1024 * 1024;
const LINES_MAX = 4096;
const LINE_BYTES_MAX = 8192;
const STATUS_LINE = /^HTTP\/\d+\.\d+ +((\d{3})(?: .*)?)$/s;
const SWITCHING_PROTOCOLS = 101;
const WITHOUT_BODY = [SWITCHING_PROTOCOLS, 204, 304];

/** The parts of a reply that decide a check. */
export interface ProbeReply {
  readonly status: number;
  /** The code with the server's own words. */
  readonly statusText: string;
  readonly location: string | undefined;
  /** The beginning of the body, as far as it could be read. */
  readonly body: string;
}

/** The bytes of a reply, as byte strings. Its methods throw at the end of the input. */
class ReplyInput {
  readonly #chunks: AsyncIterator<Buffer>;
  #rest = "";
  #bytes = 0;
  #lines = 0;

  constructor(chunks: AsyncIterable<Buffer>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** At least one byte, and at most `count`. It stops after a line feed. */
  async take(count: number): Promise<string> {
    while (this.#rest === "") {
      const next = await this.#chunks.next();
      if (next.done === true) throw new Error("unexpected EOF");
      this.#rest = bufferText(next.value);
    }
    const part = this.#rest.slice(0, Math.min(count, this.#rest.indexOf("\n") + 1 || Infinity));
    this.#rest = this.#rest.slice(part.length);
    this.#bytes += part.length;
    if (this.#bytes > REPLY_BYTES_MAX) throw new Error("the response headers are too large");
    return part;
  }

  async line(): Promise<string> {
    if (++this.#lines > LINES_MAX) throw new Error("the response has too many headers");
    let line = "";
    let part = "";
    while (!part.endsWith("\n")) {
      part = await this.take(Infinity);
      line += part.slice(0, LINE_BYTES_MAX - line.length);
    }
    return line.replace(/\r?\n$/, "");
  }
}

/** Keeps only the headers that matter for a check. */
async function readHeaders(input: ReplyInput): Promise<Map<string, string>> {
  const headers = new Map<string, string>();
  for (let line, count = 0; (line = await input.line()) !== ""; count++) {
    const isContinuation = /^[ \t]/.test(line);
    if (isContinuation ? count === 0 : !line.includes(":"))
      throw new Error(`malformed header line: ${line}`);
    const match = /^(location|content-length|transfer-encoding):(.*)$/is.exec(line);
    if (match === null) continue;
    const name = match[1].toLowerCase();
    const value = trimAscii(match[2]);
    if (!headers.has(name)) headers.set(name, value);
    if (name === "content-length" && headers.get(name) !== value)
      throw new Error("the Content-Length headers differ");
  }
  return headers;
}

async function readBody(input: ReplyInput, length: number | "chunked"): Promise<string> {
  let body = "";
  const read = async (count: number): Promise<boolean> => {
    const end = Math.min(body.length + count, OUTPUT_CHARACTERS_MAX);
    while (body.length < end) body += await input.take(end - body.length);
    return count > 0 && end < OUTPUT_CHARACTERS_MAX;
  };
  try {
    if (length !== "chunked") await read(length);
    else while (await read(parseInt(await input.line(), 16))) await input.line();
  } catch {
    // As in Consul, the status counts even if the body is broken, or never ends.
  }
  return lossyText(body);
}

/** Reads the reply to a request with `method`. @throws Error if its head is broken. */
export async function readReply(
  chunks: AsyncIterable<Buffer>,
  method: string,
): Promise<ProbeReply> {
  const input = new ReplyInput(chunks);
  for (;;) {
    const line = await input.line();
    const [, statusText, code] = STATUS_LINE.exec(line) ?? [];
    if (statusText === undefined)
      throw new Error(`malformed HTTP response ${JSON.stringify(line)}`);
    const status = Number(code);
    const headers = await readHeaders(input);
    if (status < 200 && status !== SWITCHING_PROTOCOLS) continue;
    const encoding =
      (!line.startsWith("HTTP/1.0") && headers.get("transfer-encoding")?.toLowerCase()) ||
      "identity";
    const given = headers.get("content-length") ?? "";
    if (encoding !== "chunked" && encoding !== "identity")
      throw new Error(`unsupported transfer encoding "${encoding}"`);
    if (encoding !== "chunked" && !/^(\+?\d+)?$/.test(given))
      throw new Error(`bad Content-Length "${given}"`);
    const length = encoding === "chunked" ? encoding : Number(given || Infinity);
    const body =
      method === "HEAD" || WITHOUT_BODY.includes(status) ? "" : await readBody(input, length);
    return { status, statusText, location: headers.get("location"), body };
  }
}
