/** First line and header fields of an HTTP/1.1 message (RFC 9112). */
export interface Head {
  /** Method, target, version; or version, status, reason. */
  readonly line: readonly [string, string, string];
  /** Values by lower-case name. The values of a repeated field are joined with ", ". */
  readonly fields: ReadonlyMap<string, string>;
}

/** A field to be sent. */
export type HeadField = readonly [name: string, value: string];

/** Encodes a first line and its fields, which must not have line breaks. */
export function encodeHead(line: string, fields: readonly HeadField[]): Uint8Array {
  const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`);
  return new TextEncoder().encode(`${line}\r\n${lines.join("")}\r\n`);
}

/** Parses the start line and header fields, without the final empty line. Null if malformed. */
export function parseHead(text: string): Head | null {
  const [first = "", ...rest] = text.split("\r\n");
  const line = /^(\S+) (\S+)(?: (.*))?$/u.exec(first);
  if (line === null) return null;
  const fields = new Map<string, string>();
  for (const each of rest) {
    const colon = each.indexOf(":");
    if (colon <= 0) return null;
    const name = each.slice(0, colon).toLowerCase();
    const value = each.slice(colon + 1).trim();
    const before = fields.get(name);
    fields.set(name, before === undefined ? value : `${before}, ${value}`);
  }
  return { line: [line[1]!, line[2]!, line[3] ?? ""], fields };
}
