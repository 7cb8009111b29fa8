/** Serves the files of the web console. They hold no data: the page uses the JSON gateway. */
import type { Gzip } from "../../platform/gzip.ts";
import type { HttpHeaders, HttpReply, HttpRequest } from "../../platform/http.ts";
import { isLocalClient } from "./origin.ts";
import {
  acceptsGzip,
  errorReply,
  methodNotAllowed,
  notFound,
  redirect,
} from "../../wire/http1/reply.ts";
import type { HttpMount } from "./routes.ts";

/** The path of the page. */
export const CONSOLE_PATH = "/console/";

/** The largest file has about 200 KB. */
const FILE_BYTES_MAX = 4 * 1024 * 1024;

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  css: "text/css; charset=utf-8",
  svg: "image/svg+xml",
};

const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  // With no policy allowed, the browser refuses every assignment of markup, as to `innerHTML`.
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join("; ");

const HEADERS: HttpHeaders = [
  ["Content-Security-Policy", CONTENT_SECURITY_POLICY],
  ["X-Frame-Options", "DENY"],
  ["X-Content-Type-Options", "nosniff"],
  ["Cross-Origin-Opener-Policy", "same-origin"],
  ["Cross-Origin-Resource-Policy", "same-origin"],
  ["Referrer-Policy", "no-referrer"],
  // The files are small, and a cached one could be from before an upgrade.
  ["Cache-Control", "no-store"],
  ["Vary", "Accept-Encoding"],
];

export interface ConsoleOptions {
  /** Whether only clients on this machine get the console. */
  readonly isLoopbackOnly: boolean;
  /** Returns a file of the console's build, compressed with gzip; undefined if there is none. */
  readonly readPacked: (name: string) => Uint8Array | undefined;
  readonly gzip: Pick<Gzip, "unpack">;
}

/** The route of `/console`. It keeps nothing in memory, and ignores `--cors`. */
export function consoleMount(options: ConsoleOptions): HttpMount {
  return {
    path: CONSOLE_PATH.slice(0, -1),
    handle: (request, response) => {
      response.send(consoleReply(options, request));
      return null;
    },
  };
}

function consoleReply(options: ConsoleOptions, request: HttpRequest): HttpReply {
  const path = request.target.split("?", 1)[0]!;
  if (options.isLoopbackOnly && !isLocalClient(request)) {
    return errorReply(404, "The console is served to loopback only. See --enable-console.");
  }
  if (request.method !== "GET") return methodNotAllowed();
  if (!path.startsWith(CONSOLE_PATH)) return redirect(CONSOLE_PATH, request.method);
  const name = path.slice(CONSOLE_PATH.length) || "index.html";
  const type = CONTENT_TYPES[/^[\w-]+\.(html|js|css|svg)$/.exec(name)?.[1] ?? ""];
  const packed = type === undefined ? undefined : options.readPacked(name);
  if (packed === undefined) {
    if (name !== "index.html") return notFound();
    return errorReply(503, 'The console is not built. Run "npm run build:console" and reload.');
  }
  const headers: HttpHeaders = [...HEADERS, ["Content-Type", type!]];
  if (acceptsGzip(request)) {
    return { status: 200, headers: [...headers, ["Content-Encoding", "gzip"]], body: packed };
  }
  const body = options.gzip.unpack(packed, 0, packed.length, FILE_BYTES_MAX);
  if (typeof body === "string") return errorReply(500, `The console's ${name} is damaged.`);
  return { status: 200, headers, body };
}
