import { trimAscii, utcText } from "../../base/text.ts";
import type { HttpRequest } from "../../platform/http.ts";
import type { ByteSocket } from "../../platform/network.ts";

const REASONS: Readonly<Record<number, string>> = {
  100: "Continue",
  200: "OK",
  204: "No Content",
  307: "Temporary Redirect",
  400: "Bad Request",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  408: "Request Timeout",
  409: "Conflict",
  410: "Gone",
  412: "Precondition Failed",
  413: "Request Entity Too Large",
  417: "Expectation Failed",
  421: "Misdirected Request",
  429: "Too Many Requests",
  431: "Request Header Fields Too Large",
  500: "Internal Server Error",
  501: "Not Implemented",
  503: "Service Unavailable",
  504: "Gateway Timeout",
};

/**
 * A field name, a colon, and a value without control characters (RFC 9110 §5). A proxy may read
 * anything else differently, which would allow request smuggling.
 */
export const FIELD_LINE = /^[\w!#$%&'*+.^`|~-]+:[\t -~\x80-\xff]*$/;
/** The memory of a parsed field besides its text, in bytes. */
const FIELD_OVERHEAD_BYTES = 64;
const DAY_MS = 86_400_000;
/** Begins with Thursday, the weekday of 1970-01-01. */
const WEEKDAYS = "Thu Fri Sat Sun Mon Tue Wed".split(" ");
const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");

/** First line and header fields of an HTTP/1.1 message (RFC 9112). */
export interface Head {
  /** Method, target, version; or version, status, reason. */
  readonly line: readonly [string, string, string];
  /** Values by lower-case name. The values of a repeated field are joined with ", ". */
  readonly fields: ReadonlyMap<string, string>;
  /** The length of the whole text, which stays in memory as long as any part of it does. */
  readonly textBytes: number;
}

/** A field to be sent. */
export type HeadField = readonly [name: string, value: string];

/** Encodes a first line and its fields, which must not have line breaks. */
export function encodeHead(line: string, fields: readonly HeadField[]): Uint8Array {
  const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`);
  return new TextEncoder().encode(`${line}\r\n${lines.join("")}\r\n`);
}

/** Parses the start line and header fields, without the final empty line. Null if malformed. */
export function parseHead(text: string): Head | null {
  const [first = "", ...rest] = text.split("\r\n");
  const line = /^([^\t-\r ]+) ([^\t-\r ]+)(?: (.*))?$/u.exec(first);
  if (line === null) return null;
  const fields = new Map<string, string>();
  for (const each of rest) {
    if (!FIELD_LINE.test(each)) return null;
    const colon = each.indexOf(":");
    addField(fields, each.slice(0, colon).toLowerCase(), trimAscii(each.slice(colon + 1)));
  }
  return { line: [line[1]!, line[2]!, line[3] ?? ""], fields, textBytes: text.length };
}

/** Adds a field, or appends its value to an earlier field of the same name. */
export function addField(fields: Map<string, string>, name: string, value: string): void {
  const before = fields.get(name);
  fields.set(name, before === undefined ? value : `${before}, ${value}`);
}

/** Estimates the memory of parsed fields, in bytes. */
export function headersBytes(fields: Head["fields"]): number {
  let bytes = 0;
  for (const [name, value] of fields) bytes += FIELD_OVERHEAD_BYTES + name.length + value.length;
  return bytes;
}

/** The first line of a response, without its line end. */
export function statusLine(status: number): string {
  return `HTTP/1.1 ${status} ${REASONS[status] ?? `status code ${status}`}`;
}

/** Formats the `Date` header, at most once a second. */
export class HttpDate {
  #second = NaN;
  #text = "";

  /** Unix milliseconds as `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110 §5.6.7). */
  format(wallMs: number): string {
    const second = Math.floor(wallMs / 1000);
    if (second === this.#second) return this.#text;
    const [year, month, day, time] = utcText(wallMs).split(/[-T.]/);
    const weekday = WEEKDAYS[Math.floor(wallMs / DAY_MS) % 7];
    this.#second = second;
    this.#text = `${weekday}, ${day} ${MONTHS[Number(month) - 1]} ${year} ${time} GMT`;
    return this.#text;
  }
}

/** The request that has this head and came over `socket`. */
export function requestOf(
  { line: [method, url], fields }: Head,
  socket: Pick<ByteSocket, "remoteAddress" | "tls">,
): HttpRequest {
  // A target may be a complete URL; then its host counts instead of `Host` (RFC 9112 §3.2.2).
  const absolute = /^https?:\/\/([^/?]*)\/?(.*)$/i.exec(url);
  return {
    method,
    target: absolute === null ? url : `/${absolute[2]}`,
    host: absolute?.[1] ?? fields.get("host") ?? "",
    headers: fields,
    remoteAddress: socket.remoteAddress,
    secure: socket.tls !== undefined,
    tlsIdentity: socket.tls?.commonName ?? null,
  };
}
