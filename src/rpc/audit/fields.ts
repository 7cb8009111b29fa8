// How keys, names and ids appear in an audit record.

import { toBase64 } from "../../proto/json/base64.ts";

/** A JSON object. Undefined values are omitted. */
export type Fields = Record<string, unknown>;

/** Longer keys and names are truncated. Kubernetes' longest keys have about 600 bytes. */
const TEXT_MAX = 1024;

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
/** Invalid UTF-8 decodes to U+FFFD. The others are invisible, or act on a terminal. */
const UNPRINTABLE = /[\p{C}\p{Zl}\p{Zp}\uFFFD]/u;

/**
 * Returns `{NAME: text}` for printable UTF-8, and `{NAME_base64: …}` for other bytes. A truncated
 * key also has `NAME_length`.
 */
export function bytesField(name: string, bytes: Uint8Array): Fields {
  const shown = bytes.subarray(0, TEXT_MAX);
  const text = UTF8.decode(shown);
  const fields: Fields = {};
  if (UNPRINTABLE.test(text)) fields[`${name}_base64`] = toBase64(shown);
  else fields[name] = text;
  if (shown.length < bytes.length) fields[`${name}_length`] = bytes.length;
  return fields;
}

/** The key or key range of a request. */
export function keyFields({ key, rangeEnd }: { key: Uint8Array; rangeEnd?: Uint8Array }): Fields {
  const fields = bytesField("key", key);
  if (rangeEnd === undefined || rangeEnd.length === 0) return fields;
  return Object.assign(fields, bytesField("range_end", rangeEnd));
}

/** Bounds a text that a client chose. */
export function truncate(text: string): string {
  return text.length <= TEXT_MAX ? text : `${text.slice(0, TEXT_MAX).toWellFormed()}…`;
}

/** A lease or member id in hexadecimal, as etcdctl accepts it; undefined for 0. */
export function hexId(id: bigint): string | undefined {
  return id === 0n ? undefined : id.toString(16);
}
