import type { HttpReply, HttpRequest } from "../../platform/http.ts";

const PLAIN_TEXT = "text/plain; charset=utf-8";

/**
 * A reply as Go's `http.Error` makes it: plain text with a line end, and the header that keeps
 * browsers from guessing another type.
 */
export function errorReply(status: number, text: string): HttpReply {
  return {
    status,
    headers: [
      ["Content-Type", PLAIN_TEXT],
      ["X-Content-Type-Options", "nosniff"],
    ],
    body: `${text}\n`,
  };
}

/** A reply 200 with plain text. */
export function textReply(body: string): HttpReply {
  return { status: 200, headers: [["Content-Type", PLAIN_TEXT]], body };
}

/** A reply in JSON, without a line end. */
export function jsonReply(status: number, body: string): HttpReply {
  return { status, headers: [["Content-Type", "application/json"]], body };
}

/** The answer of a path that supports only the `allowed` methods. GET does not include HEAD. */
export function methodNotAllowed(allowed = "GET"): HttpReply {
  const reply = errorReply(405, "Method Not Allowed");
  return { ...reply, headers: [["Allow", allowed], ...reply.headers] };
}

/** The reply of Go's router to an unknown path. */
export function notFound(): HttpReply {
  return errorReply(404, "404 page not found");
}

const HTML_ENTITIES: Readonly<Record<string, string>> = {
  "&": "&amp;",
  "<": "&lt;",
  ">": "&gt;",
  '"': "&#34;",
  "'": "&#39;",
};

/** Go's `http.Redirect` to another path of this server; `method` is that of the request. */
export function redirect(location: string, method: string): HttpReply {
  const headers: [string, string][] = [["Location", location]];
  if (method !== "GET" && method !== "HEAD") return { status: 307, headers, body: "" };
  headers.push(["Content-Type", "text/html; charset=utf-8"]);
  const link = location.replace(/[&<>"']/g, (sign) => HTML_ENTITIES[sign]!);
  return { status: 307, headers, body: `<a href="${link}">Temporary Redirect</a>.\n\n` };
}

/** True if the client can decompress a reply with gzip. */
export function acceptsGzip({ headers }: HttpRequest): boolean {
  const accepted = headers.get("accept-encoding") ?? "";
  return /(^|,)[ \t]*gzip[ \t]*(;[ \t]*q=(?!0(\.0*)?[ \t]*(,|$))|,|$)/.test(accepted);
}
