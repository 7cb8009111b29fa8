import { hash } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { isThrottlingError, isTransientError } from "@smithy/core/retry";
import { backoffMs } from "../../platform/sched/retry.ts";
import type { sendHttp } from "../common/http-client.ts";
import { pause } from "../common/pause.ts";
import { openS3Client, type S3ClientOptions } from "./s3-client.ts";
import { BackupError, type Target, TargetError, type TargetOptions } from "./target.ts";

/** A request fails after this long without any traffic. Its total duration has no limit. */
const SILENCE_MS = 30_000;
/** How long one request is retried. It outlasts a minute of throttling. */
const RETRY_WINDOW_MS = 120_000;
/** How long all requests are retried after a stop signal. Docker kills a process after 10 s. */
const STOP_WINDOW_MS = 8000;
/** S3 expects its clients to retry now and then, which is not worth a warning. */
const WARN_AFTER_MS = 3000;
/** Keys in variables cannot be read again, so the process ends if they are refused this long. */
const REFUSED_MAX_MS = 30_000;
const EXPIRED = /^(ExpiredToken|SecurityTokenExpired|TokenRefreshRequired)$/;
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
  readonly #options: S3Options;
  readonly #clientOptions: S3ClientOptions;
  #client: s3.S3Client;
  /** The bucket's region, once S3 has named another one than the configuration. */
  #region: string | undefined;
  #hasAnswered = false;
  /** The time that failed requests have taken since the stop signal. */
  #stoppingMs = 0;
  /** The first refusal of the credentials since the last success; monotonic. */
  #refusedSinceMs: number | null = null;

  /** `url` is `s3://BUCKET/PREFIX`. Sends no request. @throws BackupError */
  static async open(url: string, options: S3Options): Promise<S3Target> {
    const { env, silenceMs = SILENCE_MS, send } = options;
    const clientOptions = { env, silenceMs, send, agents: new Map() };
    return new S3Target(url, await openS3Client(clientOptions), clientOptions, options);
  }

  private constructor(
    url: string,
    client: s3.S3Client,
    clientOptions: S3ClientOptions,
    options: S3Options,
  ) {
    const [bucket = "", ...folders] = url.slice("s3://".length).split("/");
    if (!/^[\w.-]+$/.test(bucket))
      throw new BackupError("write an S3 target as s3://BUCKET/PREFIX");
    this.#bucket = bucket;
    this.#prefix = folders.map((folder) => (folder === "" ? "" : `${folder}/`)).join("");
    this.#client = client;
    this.#clientOptions = clientOptions;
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

  /** @throws TargetError; BackupError if only a restart can bring other credentials. */
  async #retry<T>(action: string, request: () => Promise<T>): Promise<T> {
    const { signal = new AbortController().signal, pause: wait = pause, warn } = this.#options;
    for (let failures = 0, waitedMs = 0; ; failures += 1) {
      const startMs = performance.now();
      try {
        const result = await this.#sendOrReopen(request);
        this.#hasAnswered = true;
        this.#refusedSinceMs = null;
        return result;
      } catch (cause) {
        const message = `cannot ${action} ${this.location}: ${reasonOf(cause as Failure)}`;
        this.#throwIfKeysAreDead(cause as Failure, message);
        // A long transfer that breaks near its end still gets its retries.
        const tookMs = Math.min(performance.now() - startMs, SILENCE_MS);
        const delayMs = backoffMs("background", signal.aborted ? 0 : failures);
        waitedMs += tookMs;
        if (signal.aborted) this.#stoppingMs += tookMs + delayMs;
        const canWait = signal.aborted
          ? this.#stoppingMs < STOP_WINDOW_MS
          : waitedMs < RETRY_WINDOW_MS;
        if (!canWait || !this.#mayPass(cause as Failure)) throw new TargetError(message, { cause });
        if (waitedMs >= WARN_AFTER_MS) warn?.(`${message}; retrying`);
        waitedMs += delayMs;
        await wait(delayMs, signal.aborted ? new AbortController().signal : signal);
      }
    }
  }

  /** Repeats `request` at once in the bucket's region, or with credentials that are read anew. */
  async #sendOrReopen<T>(request: () => Promise<T>): Promise<T> {
    try {
      return await request();
    } catch (error) {
      const region = regionOf(error as Failure);
      if (region === undefined && !isRefusal(error as Failure)) throw error;
      this.#region = region ?? this.#region;
      this.#client = await openS3Client(this.#clientOptions, this.#region);
      return request();
    }
  }

  /** Ends the process, so that its supervisor starts it with the current variables. */
  #throwIfKeysAreDead(error: Failure, message: string): void {
    if (!this.#options.env["AWS_ACCESS_KEY_ID"] || !isRefusal(error)) return;
    if (EXPIRED.test(error.name)) {
      const remedy = "renew AWS_SESSION_TOKEN and its keys and start again, or use a role";
      throw new BackupError(`${message}: the credentials have expired; ${remedy}`);
    }
    this.#refusedSinceMs ??= performance.now();
    if (performance.now() - this.#refusedSinceMs < REFUSED_MAX_MS) return;
    const remedy = "start again with a valid AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
    throw new BackupError(`${message}: the credentials keep being refused; ${remedy}`);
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

function ifMissing(error: Error): null {
  if (error.name === "NoSuchKey") return null;
  throw error;
}

/** True if S3 or STS does not accept the credentials, or if none were found. */
function isRefusal({ name, $metadata }: Failure): boolean {
  // The retry has the server's time, which a new client would forget.
  if ($metadata?.clockSkewCorrected) return false;
  if (EXPIRED.test(name) || /^(InvalidToken|CredentialsProviderError)$/.test(name)) return true;
  return $metadata?.httpStatusCode === 401 || $metadata?.httpStatusCode === 403;
}

/** The bucket's region, if the error names it. It becomes part of a host name. */
function regionOf(error: Failure & { readonly Region?: string }): string | undefined {
  if (![301, 307, 400].includes(error.$metadata?.httpStatusCode ?? 0)) return undefined;
  const region = error.$response?.headers["x-amz-bucket-region"] ?? error.Region;
  return /^[a-z\d-]+$/.test(region ?? "") ? region : undefined;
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
