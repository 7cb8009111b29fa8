/** Serves the files of the web console. They hold no data: the page uses the JSON gateway. */
import {
  ACTIVITY_INTERVAL_MS,
  ACTIVITY_METRICS,
  ActivityRecorder,
} from "../../base/metrics/activity.ts";
import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Gzip } from "../../platform/gzip.ts";
import type { HttpHeaders, HttpReply, HttpRequest, HttpResponse } from "../../platform/http.ts";
import { isLocalClient } from "./origin.ts";
import {
  acceptsGzip,
  errorReply,
  jsonReply,
  methodNotAllowed,
  notFound,
  redirect,
} from "../../wire/http1/reply.ts";
import type { HttpMount } from "./routes.ts";

/** The path of the page. */
export const CONSOLE_PATH = "/console/";
/** The member's `Activity` as JSON. */
export const ACTIVITY_PATH = `${CONSOLE_PATH}activity`;
/** Tells the page what serves it. A member answers with an empty object. */
export const SERVER_PATH = `${CONSOLE_PATH}server`;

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

/**
 * The page at `/`, which links to the console. The link is relative, so that it also works behind a
 * proxy that adds a prefix.
 */
const FRONT_PAGE = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>Skein</title>
<h1>Skein</h1>
<p>This port serves etcd's API to programs.</p>
<p><a href=".${CONSOLE_PATH}">Open the web console</a></p>
</html>
`;

/** Where the files of the console's build come from. */
export interface ConsoleFiles {
  /** See `platform/node/assets.ts`. */
  readonly readAsset: (name: string) => Uint8Array | undefined;
  readonly gzip: Pick<Gzip, "unpack">;
}

export interface ConsoleOptions extends ConsoleFiles {
  readonly platform: { readonly clock: Clock; readonly metrics: MetricsRegistry };
  readonly config: {
    readonly enableConsole: boolean | "loopback";
    readonly enableGrpcGateway: boolean;
  };
}

/** A member's route of `/console`. It keeps no file in memory, and ignores `--cors`. */
export class ConsoleMount implements HttpMount {
  readonly path = CONSOLE_PATH.slice(0, -1);
  readonly #options: ConsoleOptions;
  #recorder: ActivityRecorder | null = null;
  #timer: TimerHandle = 0;
  #isStopped = false;

  constructor(options: ConsoleOptions) {
    this.#options = options;
  }

  /** Records the member's activity from now on, unless the console is turned off. */
  start(): void {
    const { config, platform } = this.#options;
    if (config.enableConsole === false || this.#isStopped) return;
    this.#timer = platform.clock.startTimer(ACTIVITY_INTERVAL_MS, () => this.start());
    try {
      this.#record();
    } catch {
      // The memory gauge throws while no file can be opened. The next point covers this interval.
    }
  }

  /** Ends the recording. */
  stop(): void {
    this.#isStopped = true;
    this.#options.platform.clock.cancelTimer(this.#timer);
  }

  handle(request: HttpRequest, response: HttpResponse): null {
    response.send(this.#reply(request));
    return null;
  }

  /** A link for a browser that may open the console. All other clients get etcd's 404 at `/`. */
  frontPage(request: HttpRequest): HttpReply | null {
    const isBrowser =
      request.method === "GET" && request.headers.get("accept")?.includes("text/html") === true;
    if (!isBrowser || this.#refusal(request) !== null) return null;
    return {
      status: 200,
      headers: [...HEADERS, ["Content-Type", CONTENT_TYPES["html"]!]],
      body: FRONT_PAGE,
    };
  }

  /** Why the sender of `request` does not get the console, or null if it does. */
  #refusal(request: HttpRequest): string | null {
    const { enableConsole, enableGrpcGateway } = this.#options.config;
    if (enableConsole === false) return "is turned off by --enable-console=false";
    if (!enableGrpcGateway) return "needs --enable-grpc-gateway";
    if (enableConsole === "loopback" && !isLocalClient(request)) {
      return "is served to loopback only. See --enable-console";
    }
    return null;
  }

  #record(): ActivityRecorder {
    const { clock, metrics } = this.#options.platform;
    this.#recorder ??= new ActivityRecorder();
    this.#recorder.record(clock.monotonicMs(), () => metrics.expose(ACTIVITY_METRICS));
    return this.#recorder;
  }

  #reply(request: HttpRequest): HttpReply {
    const { config, platform } = this.#options;
    // This is as public as `/metrics`, and `skeinctl console` reads it from other machines.
    if (request.target === ACTIVITY_PATH && config.enableConsole !== false) {
      return jsonReply(200, JSON.stringify(this.#record().report(platform.clock.monotonicMs())));
    }
    const refusal = this.#refusal(request);
    if (refusal !== null) return notServed(refusal);
    if (request.target === SERVER_PATH) return jsonReply(200, "{}");
    return consoleFile(this.#options, request);
  }
}

function notServed(reason: string): HttpReply {
  const remedy = 'Run "skeinctl console" on your own machine instead. It works with any member.';
  return errorReply(404, `The console ${reason}.\n${remedy}`);
}

/** Answers a request for one of the console's files. */
export function consoleFile(options: ConsoleFiles, request: HttpRequest): HttpReply {
  const path = request.target.split("?", 1)[0]!;
  if (request.method !== "GET") return methodNotAllowed();
  if (!path.startsWith(CONSOLE_PATH)) return redirect(CONSOLE_PATH, request.method);
  const name = path.slice(CONSOLE_PATH.length) || "index.html";
  const type = CONTENT_TYPES[/^[\w-]+\.(html|js|css|svg)$/.exec(name)?.[1] ?? ""];
  const packed = type === undefined ? undefined : options.readAsset(`console/dist/${name}.gz`);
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
