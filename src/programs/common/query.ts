// Reads the parts of an HTTP request, whose bytes may arrive raw or with percent escapes.

import { bufferText, exactText } from "../../base/text.ts";
import { HttpError } from "../../edge/http/exchange.ts";

/** The byte string of a path or a query, with its valid escapes resolved. */
export function unescapeBytes(bytes: string): string {
  return bytes.replace(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(parseInt(hex, 16)),
  );
}

/** The parameters of a query as byte strings. `URLSearchParams` alone would replace some bytes. */
export function queryBytes(query: string): URLSearchParams {
  const asCharacter = (byte: string): string => encodeURIComponent(unescapeBytes(byte));
  return new URLSearchParams(query.replace(/%[89a-fA-F][\da-fA-F]|[\x80-\xff]/g, asCharacter));
}

/** Decodes the part `what` of a request. @throws HttpError 400 unless it is UTF-8. */
export function requestText(bytes: string, what: string): string {
  const text = exactText(bytes);
  if (text === null) throw new HttpError(400, `${what} is not valid UTF-8`);
  return text;
}

/** Decodes a JSON body. @throws HttpError 400 if UTF-8 cannot hold one of its strings unchanged. */
export function jsonBodyText(body: Buffer): string {
  const text = requestText(bufferText(body), "the body");
  const unpaired = text.replace(/\\(?:ud[89ab]..\\ud[c-f]|[^u])/gi, "");
  if (/\\ud[89a-f]/i.test(unpaired)) throw new HttpError(400, "the body has a lone surrogate");
  return text;
}
