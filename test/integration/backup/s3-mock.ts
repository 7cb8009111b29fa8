/** S3 with Object Lock, STS, a container's credential agent and a proxy, as AWS documents them. */
import { hash } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { altNames, certificate } from "../../../src/x509/testing/certificates.ts";
import { presenting } from "../../../src/x509/testing/costly.ts";
import type { Scope } from "./rig.ts";

/** A name that never resolves, and that only the proxy serves. */
export const PROXIED_HOST = "s3.invalid";
const PAGE_KEYS = 2;

/** Answers a request in place of the bucket, unless it returns false. */
export type Fault = (response: http.ServerResponse) => unknown;

/** An error reply of S3. */
export function refuse(response: http.ServerResponse, status: number, code: string): void {
  const token = `<Token-0>${String(response.req.headers["x-amz-security-token"])}</Token-0>`;
  const body = `<Error><Code>${code}</Code><Message>Refused.</Message>${token}</Error>`;
  response.writeHead(status, { "content-type": "application/xml" }).end(body);
}

/** Has the bucket "bucket". It checks no signatures; the suite with SeaweedFS does. */
export class S3Mock {
  readonly objects = new Map<string, Buffer>();
  /** The requests to S3, and those for a tunnel. */
  readonly requests: http.IncomingMessage[] = [];
  /** The tokens for which credentials were issued. The key id of the nth is `role-n`. */
  readonly logins: string[] = [];
  readonly expiredKeys = new Set<string>();
  /** How long issued credentials are valid. */
  lifetimeMs = 3_600_000;
  fault: Fault = () => false;
  /** What a tunnel ends at. The proxy never forwards. */
  readonly secure = https.createServer(
    presenting([certificate({ extensions: [altNames("ip:7f000001", `dns:${PROXIED_HOST}`)] })]),
    (request, response) => void this.#serve(request, response),
  );
  readonly #plain = http.createServer((request, response) => void this.#serve(request, response));

  static async start(t: Scope): Promise<S3Mock> {
    const mock = new S3Mock();
    mock.#plain.on("connect", (request, socket) => {
      mock.requests.push(request);
      if (request.url !== `${PROXIED_HOST}:443`) return void socket.end("HTTP/1.1 403 No\r\n\r\n");
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      mock.secure.emit("connection", socket);
    });
    for (const server of [mock.#plain, mock.secure]) {
      await once(server.listen(0, "127.0.0.1"), "listening");
      t.after(async () => server.close().closeAllConnections());
    }
    return mock;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#plain.address() as AddressInfo).port}`;
  }

  get secureUrl(): string {
    return `https://127.0.0.1:${(this.secure.address() as AddressInfo).port}`;
  }

  /** The key id that has signed the last request. */
  get lastKeyId(): string {
    return keyIdOf(this.requests.at(-1)!);
  }

  async #serve(request: http.IncomingMessage, response: http.ServerResponse): Promise<unknown> {
    const body = await buffer(request).catch(() => null);
    if (body === null) return;
    const { method, headers } = request;
    const url = new URL(request.url!, this.url);
    if (url.pathname === "/credentials")
      return response.end(JSON.stringify(this.#issue(headers.authorization!, "Token")));
    if (method === "POST") return this.#assumeRole(new URLSearchParams(String(body)), response);
    this.requests.push(request);
    if (this.expiredKeys.has(this.lastKeyId)) return refuse(response, 400, "ExpiredToken");
    if (this.fault(response) !== false) return;
    const [, bucket, ...path] = url.pathname.split("/").map(decodeURIComponent);
    const key = path.join("/");
    if (bucket !== "bucket") return refuse(response, 404, "NoSuchBucket");
    if (url.searchParams.has("list-type")) return response.end(this.#list(url.searchParams));
    if (method === "PUT") {
      const isIntact =
        headers["content-md5"] === hash("md5", body, "base64") &&
        headers["x-amz-content-sha256"] === hash("sha256", body);
      if (!isIntact) return refuse(response, 400, "InvalidRequest");
      this.objects.set(key, body);
      return response.writeHead(200, { etag: etagOf(body), "content-type": "text/html" }).end();
    }
    if (method === "DELETE") {
      this.objects.delete(key);
      return response.writeHead(204).end();
    }
    const object = this.objects.get(key);
    if (object === undefined) return refuse(response, 404, "NoSuchKey");
    return response.setHeader("etag", etagOf(object)).end(object);
  }

  #issue(login: string, tokenField: string): Record<string, string> {
    return {
      AccessKeyId: `role-${this.logins.push(login)}`,
      SecretAccessKey: "secret",
      [tokenField]: "token",
      Expiration: new Date(Date.now() + this.lifetimeMs).toISOString(),
    };
  }

  /** The login is a web identity's token, or the id of the source keys. */
  #assumeRole(form: URLSearchParams, response: http.ServerResponse): void {
    const action = form.get("Action")!;
    const login = form.get("WebIdentityToken") ?? keyIdOf(response.req);
    if (this.expiredKeys.has(login)) {
      const error = tag("Error", tag("Code", "ExpiredToken") + tag("Message", "Expired."));
      response.writeHead(403).end(tag("ErrorResponse", error));
      return;
    }
    const issued = this.#issue(login, "SessionToken");
    const fields = Object.entries(issued).map(([name, value]) => tag(name, value));
    const result = tag(`${action}Result`, tag("Credentials", fields.join("")));
    response.end(tag(`${action}Response`, result));
  }

  #list(query: URLSearchParams): string {
    const prefix = query.get("prefix")!;
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(prefix));
    const names = new Set(
      keys.map((key) => prefix + key.slice(prefix.length).replace(/\/.*/, "/")),
    );
    const start = Number(query.get("continuation-token"));
    const end = start + PAGE_KEYS;
    const entries = [...names]
      .sort()
      .slice(start, end)
      .map((name) =>
        name.endsWith("/")
          ? tag("CommonPrefixes", tag("Prefix", name))
          : tag("Contents", tag("Key", name)),
      );
    const next = end < names.size ? tag("NextContinuationToken", String(end)) : "";
    const head = tag("Prefix", prefix) + tag("IsTruncated", String(next !== ""));
    return tag("ListBucketResult", head + entries.join("") + next);
  }
}

function keyIdOf({ headers }: http.IncomingMessage): string {
  return /Credential=([^/]+)/.exec(headers.authorization!)![1]!;
}

function etagOf(object: Buffer): string {
  return `"${hash("md5", object)}"`;
}

function tag(name: string, content: string): string {
  return `<${name}>${content}</${name}>`;
}
