// Tells the answers of S3 from those of an ingress, a proxy or a web server at the same address.

import type { HttpAnswer } from "../common/http-client.ts";

/**
 * Null if `answer` is what the S3 API specifies, else what is wrong with it. `query` is that of the
 * SDK's request. Other requests, such as those for credentials, are not checked.
 */
export function faultOfAnswer(query: Record<string, unknown>, answer: HttpAnswer): string | null {
  const operation = "list-type" in query ? "ListObjectsV2" : query["x-id"];
  if (operation === undefined) return null;
  const { status, headers, body } = answer;
  if (status === 404) return body.includes("</Code>") ? null : "it has no error code";
  if (status >= 300) return null;
  // Web servers give their pages an ETag too. Some S3 servers label an empty body as HTML.
  if (body.length > 0 && /html/i.test(headers["content-type"] ?? "")) return "it is a web page";
  const expected = operation === "DeleteObject" ? 204 : 200;
  if (status !== expected) return `its status should be ${expected}`;
  if (operation === "DeleteObject") return null;
  if (operation === "ListObjectsV2") return faultOfListing(body);
  if (!headers.etag || headers.etag.startsWith("W/")) return "it has no strong ETag";
  return operation === "PutObject" && body.length > 0 ? "it should have no body" : null;
}

function faultOfListing(body: Buffer): string | null {
  if (!body.includes("</ListBucketResult>")) return "it is not a whole listing";
  if (body.includes("<IsTruncated>false<")) return null;
  const hasToken = /<NextContinuationToken>[^<]/.test(body.toString());
  return hasToken ? null : "the listing may be incomplete, but has no continuation token";
}
