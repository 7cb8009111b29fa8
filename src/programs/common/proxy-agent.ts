// Connections that honour HTTPS_PROXY, HTTP_PROXY and NO_PROXY. Node's own support for HTTPS would
// dial without `connectVerified`.

import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import { urlToHttpOptions } from "node:url";
import { callbackify } from "node:util";
import { isInNetwork } from "../../base/ip.ts";
import type { TlsOptions } from "../../client/platform.ts";
import { connectVerified, httpsOptions } from "../../client/tls.ts";

/** Servers commonly close an idle connection after 5 s, which could hit a new request. */
const IDLE_MS = 4000;

/** As in Go, loopback is exempt, and a name in NO_PROXY covers its subdomains. */
export function proxyFor({ protocol, hostname, port }: URL, env: NodeJS.ProcessEnv): URL | null {
  const read = (name: string): string => env[name] || env[name.toUpperCase()] || "";
  const name = `${protocol.slice(0, -1)}_proxy`;
  const proxy = read(name);
  if (proxy === "" || /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname)) return null;
  const ip = hostname.replace(/^\[(.*)\]$/, "$1");
  const names = [ip, hostname, `${hostname}:${port || (protocol === "https:" ? 443 : 80)}`];
  for (const entry of read("no_proxy")
    .toLowerCase()
    .match(/[^, ]+/g) ?? []) {
    const suffix = entry.replace(/^\*?\.?/, ".");
    if (entry === "*" || names.some((each) => `.${each}`.endsWith(suffix))) return null;
    if (isInNetwork(ip, entry)) return null;
  }
  const url = URL.parse(proxy.includes("://") ? proxy : `http://${proxy}`);
  // The meter of handshakes reads the TCP socket, so it cannot check TLS inside TLS.
  if (url?.protocol === "http:") return url;
  throw new Error(`${name.toUpperCase()} must be a URL that begins with http://`);
}

/** Lets requests to the server of `url` share connections. Each request needs its own `timeout`. */
export function proxyAgent(url: URL, env: NodeJS.ProcessEnv, tls: TlsOptions): http.Agent {
  const options = { keepAlive: true, timeout: IDLE_MS };
  const proxy = proxyFor(url, env);
  if (url.protocol === "http:")
    return new http.Agent({ ...options, proxyEnv: { HTTP_PROXY: proxy?.href } });
  const agent = new https.Agent(options);
  if (proxy === null)
    return Object.assign(agent, { createConnection: httpsOptions(tls).createConnection });
  const tunnel = async ({ host, port, timeout }: http.ClientRequestArgs): Promise<Socket> => {
    const { auth, ...address } = urlToHttpOptions(proxy);
    const path = `${url.hostname}:${port}`;
    const login = auth && {
      "proxy-authorization": `Basic ${Buffer.from(auth).toString("base64")}`,
    };
    const connect = { ...address, method: "CONNECT", path, headers: { host: path, ...login } };
    const request = http.request({ ...connect, timeout, agent: false }).end();
    request.on("timeout", () => request.destroy(new Error("the proxy timed out")));
    const [reply, socket] = (await once(request, "connect")) as [http.IncomingMessage, Socket];
    const { statusCode } = reply;
    try {
      if (statusCode !== 200) throw new Error(`the proxy ${proxy.host} answered ${statusCode}`);
      const target = { kind: "tcp", host: host!, port: Number(port) } as const;
      return connectVerified(target, tls, "http/1.1", undefined, socket.setTimeout(0));
    } catch (error) {
      socket.destroy();
      throw error;
    }
  };
  return Object.assign(agent, { createConnection: callbackify(tunnel) });
}
