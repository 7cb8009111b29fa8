// A small client of Consul's HTTP API.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { text as readText } from "node:stream/consumers";

/** Parsed JSON, whose shape the assertions check. */
export type Json = ReturnType<typeof JSON.parse>;

export interface ConsulAnswer {
  readonly status: number;
  readonly index: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly text: string;
  /** The text, if it is not JSON. */
  readonly body: Json;
}

export class ConsulHttp {
  readonly address: string;
  readonly #token: string;

  constructor(address: string, token = "") {
    this.address = address;
    this.#token = token;
  }

  as(token: string): ConsulHttp {
    return new ConsulHttp(this.address, token);
  }

  /** `line` is a method and a path below `/v1/`, such as `GET kv/a`. */
  async send(line: string, body?: unknown): Promise<ConsulAnswer> {
    const [method, path] = line.split(" ");
    const options = { method, headers: { "x-consul-token": this.#token } };
    const request = http
      .request(`http://${this.address}/v1/${path}`, options)
      .on("error", () => {});
    request.end(typeof body === "string" ? body : JSON.stringify(body));
    const [response] = (await once(request, "response")) as [http.IncomingMessage];
    const { headers } = response;
    const text = await readText(response);
    const isJson = headers["content-type"] === "application/json";
    const index = Number(headers["x-consul-index"] ?? 0);
    return {
      status: response.statusCode!,
      index,
      headers,
      text,
      body: isJson ? JSON.parse(text) : text,
    };
  }

  /** The body of an answer that must have the status 200. */
  async ok(line: string, body?: unknown): Promise<Json> {
    const answer = await this.send(line, body);
    assert.equal(answer.status, 200, `${line}: ${answer.status} ${answer.text}`);
    return answer.body;
  }

  /** Creates a session, and returns its id. */
  async session(fields: object = {}): Promise<string> {
    return (await this.ok("PUT session/create", fields)).ID;
  }
}
