import { rawBytes } from "../../base/text.ts";
import { MESSAGE_MAX_UNITS } from "./status.ts";

const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Reads header text, which has one latin1 character for each byte, as UTF-8. Invalid bytes are
 * replaced, as in Go. Reads no more characters than an error message can have.
 */
export function headerToText(header: string): string {
  const latin1 = header.slice(0, MESSAGE_MAX_UNITS);
  return isAscii(latin1) ? latin1 : DECODER.decode(rawBytes(latin1));
}

/**
 * Header text in double quotes as Go's `%q` writes it; bytes that are not UTF-8 become `\xNN`.
 * Reads no more characters than `headerToText`.
 */
export function quoteHeader(header: string): string {
  const latin1 = header.slice(0, MESSAGE_MAX_UNITS);
  const text = headerToText(latin1);
  if (!text.includes("\ufffd")) return JSON.stringify(text);
  return JSON.stringify(latin1).replace(
    /[\u0080-\u00ff]/g,
    (c) => `\\x${c.charCodeAt(0).toString(16)}`,
  );
}

function isAscii(text: string): boolean {
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) >= 0x80) return false;
  return true;
}
