import { createHash } from "node:crypto";
import type { Agent } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { AwsV4Signer } from "aws4fetch";
import { socketErrorText } from "../../client/tls.ts";
import { keepAliveAgent, sendHttp } from "../common/http-client.ts";
import { BackupError, type Target, TargetError } from "./target.ts";

/** Enough for the largest file, about 8 MiB, at 150 kB/s. */
const REQUEST_TIMEOUT_MS = 60_000;
/** Pauses before a request is repeated. S3 expects its clients to repeat after a 500 or 503. */
const RETRY_DELAYS_MS = [100, 1000];
/** Deletions in flight. Not every server has the call that deletes many objects. */
const DELETIONS_MAX = 8;
const XML_ENTITIES: Readonly<Record<string, string>> = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
};

/** The variables of a process. */
export type Environment = Readonly<Record<string, string | undefined>>;

interface Reply {
  readonly status: number;
  readonly body: Buffer;
}

/** A prefix in a bucket of Amazon S3 or a compatible server. */
export class S3Target implements Target {
  readonly location: string;
  /** Without a slash at the end. */
  readonly #bucketUrl: string;
  /** Empty, or with a slash at the end. */
  readonly #prefix: string;
  readonly #agent: Agent;
  readonly #credentials: { accessKeyId: string; secretAccessKey: string; region: string };

  /** `url` is `s3://BUCKET/PREFIX`. The rest comes from AWS's variables. @throws BackupError */
  constructor(url: string, env: Environment) {
    const [bucket = "", ...folders] = url.slice("s3://".length).split("/");
    if (!/^[\w.-]+$/.test(bucket))
      throw new BackupError("write an S3 target as s3://BUCKET/PREFIX");
    const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = env;
    if (!accessKeyId || !secretAccessKey) {
      throw new BackupError("for an S3 target, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    const region = env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || "us-east-1";
    const sessionToken = env["AWS_SESSION_TOKEN"];
    const session = sessionToken ? { sessionToken } : {};
    this.#credentials = { accessKeyId, secretAccessKey, region, ...session };
    this.#prefix = folders.map((folder) => (folder === "" ? "" : `${folder}/`)).join("");
    this.#bucketUrl = bucketUrl(bucket, region, env);
    this.#agent = keepAliveAgent(this.#bucketUrl);
    this.location = `s3://${bucket}/${this.#prefix}`.slice(0, -1);
  }

  /** The bucket must exist, and S3 has no folders to create. */
  prepare(): Promise<void> {
    return Promise.resolve();
  }

  async get(name: string): Promise<Uint8Array | null> {
    const reply = await this.#request("GET", name);
    if (reply.status === 404 && texts(reply, "Code")[0] !== "NoSuchBucket") return null;
    return this.#checked(reply, `read ${name} from`).body;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    this.#checked(await this.#request("PUT", name, bytes), `write ${name} to`);
  }

  async folders(): Promise<string[]> {
    const prefixes = await this.#list("", "Prefix");
    return prefixes.filter((name) => name !== "").map((name) => name.slice(0, -1));
  }

  files(folder: string): Promise<string[]> {
    return this.#list(`${folder}/`, "Key");
  }

  async removeFolder(folder: string): Promise<void> {
    const names = await this.files(folder);
    const remove = async (name: string): Promise<void> => {
      const reply = await this.#request("DELETE", name);
      if (reply.status !== 404) this.#checked(reply, `delete ${name} from`);
    };
    while (names.length > 0) await Promise.all(names.splice(-DELETIONS_MAX).map(remove));
  }

  /** The `tag` elements of all pages of a listing, without the target's own prefix. */
  async #list(folder: string, tag: "Key" | "Prefix"): Promise<string[]> {
    const names: string[] = [];
    const first = `?list-type=2&delimiter=%2F&prefix=${encode(this.#prefix + folder)}`;
    for (let query = first; ;) {
      const reply = this.#checked(await this.#send("GET", `/${query}`), "list");
      names.push(...texts(reply, tag).map((name) => name.slice(this.#prefix.length)));
      const [next] = texts(reply, "NextContinuationToken");
      if (!next) return names;
      query = `${first}&continuation-token=${encode(next)}`;
    }
  }

  #request(method: string, name: string, body?: Uint8Array): Promise<Reply> {
    return this.#send(method, `/${(this.#prefix + name).split("/").map(encode).join("/")}`, body);
  }

  async #send(method: string, path: string, body?: Uint8Array): Promise<Reply> {
    for (const delayMs of RETRY_DELAYS_MS) {
      const reply = await this.#sendOnce(method, path, body).catch(() => null);
      if (reply !== null && reply.status < 500 && reply.status !== 429) return reply;
      await sleep(delayMs);
    }
    return this.#sendOnce(method, path, body);
  }

  async #sendOnce(method: string, path: string, body?: Uint8Array): Promise<Reply> {
    // With the body's hash in the signature, the server refuses an upload that was damaged.
    const hash = createHash("sha256").update(body ?? "");
    const { url, headers } = await new AwsV4Signer({
      ...this.#credentials,
      service: "s3",
      method,
      url: this.#bucketUrl + path,
      headers: { "x-amz-content-sha256": hash.digest("hex") },
    }).sign();
    try {
      return await sendHttp(url, {
        method,
        headers: Object.fromEntries(headers),
        body,
        agent: this.#agent,
        timeout: REQUEST_TIMEOUT_MS,
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      });
    } catch (error) {
      const message = socketErrorText(((error as Error).cause ?? error) as Error);
      throw new TargetError(`cannot reach ${url.origin}: ${message}`, { cause: error });
    }
  }

  #checked(reply: Reply, action: string): Reply {
    const { status } = reply;
    if (status >= 200 && status < 300) return reply;
    const reason = [status, ...texts(reply, "Code"), ...texts(reply, "Message")].join(" ");
    const remedy = status < 500 ? " (check the bucket, the credentials and AWS_REGION)" : "";
    throw new TargetError(`cannot ${action} ${this.location}: ${reason}${remedy}`);
  }
}

function bucketUrl(bucket: string, region: string, env: Environment): string {
  const endpoint = env["AWS_ENDPOINT_URL_S3"] || env["AWS_ENDPOINT_URL"];
  if (!endpoint) {
    const host = `s3.${region}.amazonaws.com`;
    // Amazon's certificate does not cover a host name with more dots.
    return bucket.includes(".") ? `https://${host}/${bucket}` : `https://${bucket}.${host}`;
  }
  if (!/^https?:\/\//.test(endpoint) || !URL.canParse(endpoint)) {
    throw new BackupError("AWS_ENDPOINT_URL must be a URL that begins with http:// or https://");
  }
  return `${endpoint.replace(/\/+$/, "")}/${bucket}`;
}

/** Percent-encodes as signature version 4 does. */
function encode(text: string): string {
  const escape = (char: string): string => `%${char.charCodeAt(0).toString(16).toUpperCase()}`;
  return encodeURIComponent(text).replaceAll(/[!'()*]/g, escape);
}

/** The contents of all elements with this name. S3's replies need no more of XML than that. */
function texts({ body }: Reply, tag: string): string[] {
  const elements = body.toString().matchAll(new RegExp(`<${tag}>([^<]*)</${tag}>`, "g"));
  const unescape = (entity: string, name: string): string =>
    name.startsWith("#")
      ? String.fromCodePoint(Number(`0${name.slice(1)}`))
      : (XML_ENTITIES[name] ?? entity);
  return [...elements].map(([, text]) => text!.replaceAll(/&(#?\w+);/g, unescape));
}
