// Connections that honour HTTPS_PROXY, HTTP_PROXY and NO_PROXY. Node's own support for HTTPS would
// dial without `connectVerified`.

import http from "node:http";
import https from "node:https";
import type { Duplex } from "node:stream";
import { urlToHttpOptions } from "node:url";
import type { TlsOptions } from "../../client/platform.ts";
import { connectVerified, httpsOptions } from "../../client/tls.ts";

/** Servers commonly close an idle connection after 5 s, which could hit a new request. */
const IDLE_MS = 4000;

type Variables = Readonly<Record<string, string | undefined>>;

/** As in Go, loopback is exempt, and a name in NO_PROXY covers its subdomains. */
export function proxyFor({ protocol, hostname, host }: URL, env: Variables): URL | null {
  const read = (name: string): string => env[name] || env[name.toUpperCase()] || "";
  const name = `${protocol.slice(0, -1)}_proxy`;
  const proxy = read(name);
  if (proxy === "" || /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname)) return null;
  for (const entry of read("no_proxy").toLowerCase().split(/[, ]+/)) {
    const suffix = entry.replace(/^\*?\.?/, ".");
    if (entry === "*" || [hostname, host].some((each) => `.${each}`.endsWith(suffix))) return null;
  }
  const url = URL.parse(proxy.includes("://") ? proxy : `http://${proxy}`);
  // The meter of handshakes reads the TCP socket, so it cannot check TLS inside TLS.
  if (url?.protocol === "http:") return url;
  throw new Error(`${name.toUpperCase()} must be a URL that begins with http://`);
}

/** Lets requests to the server of `url` share connections. Each request needs its own `timeout`. */
export function proxyAgent(url: URL, env: Variables, tls: TlsOptions): http.Agent {
  const options = { keepAlive: true, timeout: IDLE_MS };
  const proxy = proxyFor(url, env);
  if (url.protocol === "http:")
    return new http.Agent({ ...options, proxyEnv: { HTTP_PROXY: proxy?.href } });
  const agent = new https.Agent(options);
  if (proxy === null)
    return Object.assign(agent, { createConnection: httpsOptions(tls).createConnection });
  agent.createConnection = ({ host, port, timeout }, done) => {
    const fail = (error: Error): void => done!(error, undefined as unknown as Duplex);
    const { auth, ...address } = urlToHttpOptions(proxy);
    const path = `${url.hostname}:${port}`;
    const login = auth && {
      "proxy-authorization": `Basic ${Buffer.from(auth).toString("base64")}`,
    };
    const connect = { ...address, method: "CONNECT", path, headers: { host: path, ...login } };
    const request = http.request({ ...connect, timeout, agent: false });
    request.on("timeout", () => request.destroy(new Error("the proxy timed out")));
    request.on("error", fail).end();
    request.on("connect", ({ statusCode }, socket) => {
      try {
        if (statusCode !== 200) throw new Error(`the proxy ${proxy.host} answered ${statusCode}`);
        const target = { kind: "tcp", host: host!, port: Number(port) } as const;
        done!(null, connectVerified(target, tls, "http/1.1", undefined, socket.setTimeout(0)));
      } catch (error) {
        socket.destroy();
        fail(error as Error);
      }
    });
    return undefined;
  };
  return agent;
}
