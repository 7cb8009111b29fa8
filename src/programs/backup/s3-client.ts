// Configures the AWS SDK from the standard variables and profiles, on top of our HTTP client.

import type { Agent } from "node:http";
import { Readable } from "node:stream";
import { S3Client } from "@aws-sdk/client-s3";
import { getProfileName, parseKnownFiles } from "@smithy/core/config";
import { buildQueryString, type HttpRequest } from "@smithy/core/protocols";
import { socketErrorText } from "../../client/tls.ts";
import { sendHttp } from "../common/http-client.ts";
import { proxyAgent } from "../common/proxy-agent.ts";
import { faultOfAnswer } from "./s3-answer.ts";
import { BackupError, type Environment, TargetError } from "./target.ts";

/** What the clients of one target share. */
export interface S3ClientOptions {
  readonly env: Environment;
  readonly silenceMs: number;
  readonly send: typeof sendHttp | undefined;
  /** The connection pools, by origin. */
  readonly agents: Map<string, Agent>;
}

/**
 * Reads the profiles and credentials anew. `region` replaces the configured one. The SDK retries
 * nothing: it has a budget of retries that a minute of throttling would use up.
 */
export async function openS3Client(options: S3ClientOptions, region?: string): Promise<S3Client> {
  const { env, silenceMs, send = sendHttp, agents } = options;
  // This also refreshes the SDK's cache of the files, which its credential chain reads.
  const profile = (await parseKnownFiles({ ignoreCache: true }))[getProfileName({})] ?? {};
  const endpoint = env["AWS_ENDPOINT_URL_S3"] || env["AWS_ENDPOINT_URL"];
  if (endpoint && !(/^https?:\/\//.test(endpoint) && URL.canParse(endpoint))) {
    throw new BackupError("AWS_ENDPOINT_URL must be a URL that begins with http:// or https://");
  }
  const isCustom = Boolean(endpoint || profile["endpoint_url"] || profile["services"]);
  const style = profile["s3.addressing_style"] ?? "auto";
  const pathStyle = env["AWS_S3_FORCE_PATH_STYLE"]?.toLowerCase();
  if (pathStyle && pathStyle !== "true" && pathStyle !== "false") {
    throw new BackupError("AWS_S3_FORCE_PATH_STYLE must be true or false");
  }
  const isPathDefault = style === "auto" ? isCustom : style === "path";
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = env;
  if (Boolean(accessKeyId) !== Boolean(secretAccessKey))
    throw new BackupError("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither");
  const session = env["AWS_SESSION_TOKEN"] && { sessionToken: env["AWS_SESSION_TOKEN"] };
  const caFile = env["AWS_CA_BUNDLE"] || profile["ca_bundle"];
  const configuredRegion = env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || profile["region"];

  /** Also serves STS and SSO. The SDK's own handler would bypass our checks of certificates. */
  async function handle({ protocol, hostname, port, path, query, ...request }: HttpRequest) {
    const url = new URL(`${protocol}//${hostname}:${port ?? ""}`);
    const search = buildQueryString(query);
    const agent = agents.get(url.origin) ?? proxyAgent(url, env, caFile ? { caFile } : {});
    agents.set(url.origin, agent);
    const answer = await send(url, {
      method: request.method,
      path: search === "" ? path : `${path}?${search}`,
      headers: request.headers,
      body: request.body as string | Uint8Array | undefined,
      agent,
      timeout: silenceMs,
    }).catch((cause: Error) => {
      throw new TargetError(`cannot reach ${url.origin}: ${socketErrorText(cause)}`, { cause });
    });
    const { status, headers, body } = answer;
    const fault = faultOfAnswer(query, answer);
    if (fault !== null) {
      const remedy = "check the endpoint, and any proxy in front of it";
      throw new TargetError(
        `the answer ${status} of ${url.origin} is not S3's: ${fault}; ${remedy}`,
      );
    }
    return { response: { statusCode: status, headers, body: Readable.from([body]) } };
  }

  // The credential chain gets the client's options. Unlike STS, SSO does not inherit the handler.
  const forSso = { clientConfig: { requestHandler: { handle } } };
  return new S3Client({
    // As in the AWS CLI, these keys take precedence over AWS_PROFILE. The SDK has it the other way.
    ...(accessKeyId &&
      secretAccessKey && { credentials: { accessKeyId, secretAccessKey, ...session } }),
    ...(endpoint && { endpoint: endpoint.replace(/\/+$/, "") }),
    region: region || configuredRegion || "us-east-1",
    forcePathStyle: pathStyle ? pathStyle === "true" : isPathDefault,
    // Many compatible servers refuse the newer checksums.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    expectContinueHeader: false,
    maxAttempts: 1,
    requestHandler: { handle },
    ...forSso,
  });
}
