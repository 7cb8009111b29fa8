/**
 * Sends protobuf requests through the JSON gateway. A third-party library converts in both
 * directions, so a bug in Skein's JSON mapping cannot cancel itself out.
 */
import { once } from "node:events";
import { Agent, type IncomingMessage, request as httpRequest } from "node:http";
import { viaBufbuild } from "../../../src/proto/testing/libraries.ts";
import { type Message, parseSchema } from "../../../src/proto/testing/model.ts";
import { methodIdOf, METHODS } from "../../../src/rpc/methods.ts";
import { ANSWER_TIMEOUT_MS, CODE_NONE, type SendOptions, type WireAnswer } from "./wire.ts";

const SCHEMA = parseSchema();
const LIBRARY = viaBufbuild(SCHEMA);
const MODELS: ReadonlyMap<string, Message> = new Map(
  [...SCHEMA.packages.values()].flatMap(({ messages }) =>
    messages.map((model) => [model.fullName, model] as const),
  ),
);

/** Converts an encoded message to JSON text. `type` is its full protobuf name. */
export function toJsonText(type: string, bytes: Uint8Array): string {
  return JSON.stringify(LIBRARY.toJson(MODELS.get(type)!, bytes));
}

/** The inverse of `toJsonText`. */
export function fromJsonText(type: string, text: string): Uint8Array {
  return LIBRARY.fromJson(MODELS.get(type)!, text);
}

/** An HTTP/1.1 client for the gateway of one member. */
export class Gateway {
  readonly #endpoint: string;
  readonly #agent = new Agent({ keepAlive: true, timeout: 1000 });

  constructor(endpoint: string) {
    this.#endpoint = endpoint;
  }

  /** Calls the method with this gRPC path. Never rejects: a transport failure is `CODE_NONE`. */
  async call(
    path: string,
    requests: readonly Uint8Array[],
    { token = "", firstOnly = false }: SendOptions,
  ): Promise<WireAnswer> {
    const method = METHODS[methodIdOf(path.slice(1))]!;
    const request = httpRequest(`http://${this.#endpoint}${method.paths[0]}`, {
      method: "POST",
      agent: this.#agent,
      headers: token === "" ? {} : { authorization: token },
      signal: AbortSignal.timeout(ANSWER_TIMEOUT_MS),
    });
    // An error after the response has begun is reported by the response.
    request.on("error", () => {});
    request.end(requests.map((bytes) => toJsonText(method.request, bytes)).join("\n"));
    let body = "";
    try {
      const [response] = (await once(request, "response")) as [IncomingMessage];
      for await (const chunk of response.setEncoding("utf8")) {
        body += chunk as string;
        if (firstOnly && body.includes("\n")) break;
      }
      const lines = body.split("\n", firstOnly ? 1 : undefined).filter((line) => line !== "");
      return parseResponse(method.response, response, lines);
    } catch (error) {
      return { code: CODE_NONE, message: `${String(error)} ${body.slice(0, 100)}`, messages: [] };
    }
  }

  close(): void {
    this.#agent.destroy();
  }
}

/** Converts a response to protobuf. What the conversion would hide goes into `http`. */
function parseResponse(type: string, response: IncomingMessage, lines: string[]): WireAnswer {
  const { statusCode, headers } = response;
  const http = new Set([statusCode, headers["content-type"], headers["www-authenticate"]]);
  const messages: Uint8Array[] = [];
  let status = { code: 0, message: "" };
  for (const line of lines) {
    const value = JSON.parse(line) as Record<string, object>;
    const envelope = ["result", "error"].find((name) => name in value);
    const content = envelope === undefined ? value : value[envelope]!;
    http.add(envelope);
    if ("code" in content) {
      status = content as typeof status;
      http.add(Object.keys(content).join());
      continue;
    }
    const text = JSON.stringify(content);
    const bytes = fromJsonText(type, text);
    if (toJsonText(type, bytes) !== text) http.add(`not canonical: ${text}`);
    messages.push(bytes);
  }
  return { ...status, messages, http: [...http].filter(Boolean).join(" ") };
}
