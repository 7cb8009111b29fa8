import { hash } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { isThrottlingError, isTransientError } from "@smithy/core/retry";
import { backoffMs } from "../../platform/sched/retry.ts";
import type { sendHttp } from "../common/http-client.ts";
import { pause } from "../common/pause.ts";
import { openS3Client } from "./s3-client.ts";
import { BackupError, type Target, TargetError, type TargetOptions } from "./target.ts";

/** A request fails after this long without any traffic. Its total duration has no limit. */
const SILENCE_MS = 30_000;
/** How long one request is retried. It outlasts a minute of throttling. */
const RETRY_WINDOW_MS = 120_000;
/** S3 expects its clients to retry now and then, which is not worth a warning. */
const WARN_AFTER_MS = 3000;
/** Deletions in flight. Not every server has the call that deletes many objects. */
const DELETIONS_MAX = 8;

/** Tests replace the last three. */
export interface S3Options extends TargetOptions {
  readonly silenceMs?: number;
  readonly pause?: typeof pause;
  readonly send?: typeof sendHttp;
}

/** Only a response gives an error a status. */
type Failure = Parameters<typeof isTransientError>[0];

/** A prefix in a bucket of Amazon S3 or a compatible server. */
export class S3Target implements Target {
  readonly location: string;
  readonly #bucket: string;
  /** Empty, or with a slash at the end. */
  readonly #prefix: string;
  readonly #client: s3.S3Client;
  readonly #options: S3Options;
  #hasAnswered = false;

  /** `url` is `s3://BUCKET/PREFIX`. Sends no request. @throws BackupError */
  static async open(url: string, options: S3Options): Promise<S3Target> {
    const { env, silenceMs = SILENCE_MS, send } = options;
    return new S3Target(url, await openS3Client(env, silenceMs, send), options);
  }

  private constructor(url: string, client: s3.S3Client, options: S3Options) {
    const [bucket = "", ...folders] = url.slice("s3://".length).split("/");
    if (!/^[\w.-]+$/.test(bucket))
      throw new BackupError("write an S3 target as s3://BUCKET/PREFIX");
    this.#bucket = bucket;
    this.#prefix = folders.map((folder) => (folder === "" ? "" : `${folder}/`)).join("");
    this.#client = client;
    this.#options = options;
    this.location = `s3://${bucket}/${this.#prefix}`.slice(0, -1);
  }

  /** The bucket must exist, and S3 has no folders to create. */
  async prepare(): Promise<void> {}

  get(name: string): Promise<Uint8Array | null> {
    return this.#retry(`read ${name} from`, async () => {
      const command = new s3.GetObjectCommand(this.#object(name));
      const reply = await this.#client.send(command).catch(ifMissing);
      return reply && Buffer.from(await reply.Body!.transformToByteArray());
    });
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    const { AWS_S3_SSE: algorithm, AWS_S3_SSE_KMS_KEY_ID: keyId } = this.#options.env;
    const encryption = algorithm || (keyId && "aws:kms");
    const input = {
      ...this.#object(name),
      Body: bytes,
      // A bucket with Object Lock requires it.
      ContentMD5: hash("md5", bytes, "base64"),
      ...(encryption && { ServerSideEncryption: encryption as s3.ServerSideEncryption }),
      ...(keyId && { SSEKMSKeyId: keyId }),
    };
    await this.#retry(`write ${name} to`, () => this.#client.send(new s3.PutObjectCommand(input)));
  }

  async folders(): Promise<string[]> {
    const names = await this.#list("", (page) => page.CommonPrefixes?.map((each) => each.Prefix!));
    return names.map((name) => name.slice(0, -1));
  }

  files(folder: string): Promise<string[]> {
    return this.#list(`${folder}/`, (page) => page.Contents?.map((each) => each.Key!));
  }

  async removeFolder(folder: string): Promise<void> {
    const names = await this.files(folder);
    const remove = (name: string) =>
      this.#retry(`delete ${name} from`, () =>
        this.#client.send(new s3.DeleteObjectCommand(this.#object(name))).catch(ifMissing),
      );
    while (names.length > 0) await Promise.all(names.splice(-DELETIONS_MAX).map(remove));
  }

  #object(name: string) {
    return { Bucket: this.#bucket, Key: this.#prefix + name };
  }

  /** The names on all pages of a listing, without the target's own prefix. */
  async #list(folder: string, namesOf: (page: s3.ListObjectsV2Output) => string[] | undefined) {
    const names: string[] = [];
    const first = { Bucket: this.#bucket, Prefix: this.#prefix + folder, Delimiter: "/" };
    for (let input: s3.ListObjectsV2Request = first; ;) {
      const list = () => this.#client.send(new s3.ListObjectsV2Command(input));
      const page = await this.#retry("list", list);
      names.push(...(namesOf(page) ?? []).map((name) => name.slice(this.#prefix.length)));
      if (!page.NextContinuationToken) return names;
      input = { ...first, ContinuationToken: page.NextContinuationToken };
    }
  }

  /** @throws TargetError; BackupError if the credentials have expired and cannot be renewed. */
  async #retry<T>(action: string, request: () => Promise<T>): Promise<T> {
    const { signal = new AbortController().signal, pause: wait = pause, warn } = this.#options;
    for (let failures = 0, waitedMs = 0; ; failures += 1) {
      const startMs = performance.now();
      try {
        const result = await request();
        this.#hasAnswered = true;
        return result;
      } catch (cause) {
        const message = `cannot ${action} ${this.location}: ${reasonOf(cause as Failure)}`;
        if (await this.#hasExpired(cause as Failure)) {
          const remedy = "renew AWS_SESSION_TOKEN and its keys and start again, or use a role";
          throw new BackupError(`${message}: the credentials have expired; ${remedy}`);
        }
        // A long transfer that breaks near its end still gets its retries.
        waitedMs += Math.min(performance.now() - startMs, SILENCE_MS);
        const canWait = waitedMs < RETRY_WINDOW_MS && !signal.aborted;
        if (!canWait || !this.#mayPass(cause as Failure)) throw new TargetError(message, { cause });
        const delayMs = backoffMs("background", failures);
        if (waitedMs >= WARN_AFTER_MS) warn?.(`${message}; retrying`);
        waitedMs += delayMs;
        await wait(delayMs, signal);
      }
    }
  }

  /** The SDK renews credentials with an expiration time. STS refuses a role's source keys. */
  async #hasExpired(error: Failure): Promise<boolean> {
    if (!/^(ExpiredToken|SecurityTokenExpired|TokenRefreshRequired)$/.test(error.name))
      return false;
    if (!(error instanceof s3.S3ServiceException)) return true;
    const credentials = await this.#client.config.credentials().catch(() => null);
    return credentials !== null && credentials.expiration === undefined;
  }

  #mayPass(error: Failure): boolean {
    if (error.name === "OperationAborted") return true;
    const status = error.$metadata?.httpStatusCode;
    // A full target (507) must fail at once, so that retention can make room.
    if (status)
      return status === 408 || status > 507 || isThrottlingError(error) || isTransientError(error);
    // Before the first answer, a wrong address, CA or login is likelier than an outage.
    const cause = error.cause as NodeJS.ErrnoException | undefined;
    return this.#hasAnswered || /^(ECONNRESET|EPIPE|ETIMEDOUT|EAI_AGAIN)$/.test(cause?.code ?? "");
  }
}

function ifMissing(error: unknown): null {
  const isMissing =
    error instanceof s3.S3ServiceException && error.$metadata.httpStatusCode === 404;
  if (isMissing && error.name !== "NoSuchBucket") return null;
  throw error;
}

/** Omits the other fields of an error, in which S3 repeats the session token. */
function reasonOf({ name, message, $metadata }: Failure): string {
  const [text] = message.split("\n");
  if (name === "CredentialsProviderError")
    return `${text} (set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a role or profile)`;
  const status = $metadata?.httpStatusCode;
  if (status === undefined) return text!;
  const remedy = status < 500 ? " (check the bucket, the credentials and AWS_REGION)" : "";
  return `${status} ${name} ${text}${remedy}`;
}
