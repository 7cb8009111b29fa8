const BINARY_SUFFIX = "-bin";

/** True when the values of this key are sent in base64. */
export function isBinaryKey(key: string): boolean {
  return key.endsWith(BINARY_SUFFIX);
}

/**
 * True for header names that belong to the protocol and are not metadata. This is grpc-go's list;
 * `:authority` and `user-agent` can be read as metadata nevertheless.
 */
export function isReservedName(name: string): boolean {
  if (name.charCodeAt(0) === 0x3a) return name !== ":authority";
  switch (name) {
    case "content-type":
    case "grpc-message-type":
    case "grpc-encoding":
    case "grpc-message":
    case "grpc-status":
    case "grpc-timeout":
    case "te":
      return true;
    default:
      return false;
  }
}

const BASE64_VALUE = new Int8Array(128).fill(-1);
const ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
for (let i = 0; i < ALPHABET.length; i++) BASE64_VALUE[ALPHABET.charCodeAt(i)] = i;

/**
 * Decodes the base64 value of a `-bin` key, padded or not, into a text with one latin1 character
 * for each byte; undefined when it is malformed. As in Go, unused bits of the last character are
 * ignored.
 */
export function decodeBinaryValue(value: string): string | undefined {
  let length = value.length;
  if (length > 0 && length % 4 === 0 && value.endsWith("=")) {
    length -= value.endsWith("==") ? 2 : 1;
  }
  if (length % 4 === 1) return undefined;
  let out = "";
  let bits = 0;
  let held = 0;
  for (let i = 0; i < length; i++) {
    const code = value.charCodeAt(i);
    const digit = code < 128 ? (BASE64_VALUE[code] as number) : -1;
    if (digit < 0) return undefined;
    bits = ((bits << 6) | digit) & 0xffff;
    held += 6;
    if (held >= 8) {
      held -= 8;
      out += String.fromCharCode((bits >>> held) & 0xff);
    }
  }
  return out;
}

/**
 * The offset in a malformed `-bin` value that Go's `base64.CorruptInputError` reports. Go expects
 * padding when the length is a multiple of four.
 */
export function badBinaryOffset(value: string): number {
  const padded = value.length % 4 === 0;
  for (let at = 0; at < value.length; at++) {
    const code = value.charCodeAt(at);
    if (code < 128 && (BASE64_VALUE[code] as number) >= 0) continue;
    const inQuantum = at % 4;
    if (!padded || code !== 0x3d || inQuantum < 2) return at;
    if (inQuantum === 3) return at + 1;
    return value.charCodeAt(at + 1) === 0x3d ? at + 2 : at;
  }
  return value.length - 1;
}

/** The metadata in which a proxy names its client, as `host:port`. */
export const FORWARDED_FOR = "skein-forwarded-for";

/** The web console marks its calls with this key, so that Insight does not report its reads. */
export const FROM_CONSOLE = "skein-console";

/**
 * An HTTP header with a random id for each request of the web console. A browser silently repeats
 * a request whose connection has ended without an answer, so the gateway refuses a repeated write.
 */
export const REQUEST_ID_HEADER = "skein-request-id";
/** The text of that refusal. */
export const REPEATED_REQUEST = "skein: this request was sent before, and may have been applied";
