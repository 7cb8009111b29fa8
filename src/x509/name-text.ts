// Distinguished names as text (RFC 2253), which is how Java programs name a certificate's owner.

import { readText } from "./certificate.ts";
import { Der, encodeDer, Tag } from "./der.ts";

/** RFC 2253 §2.3. Other attributes are written as an object identifier and hexadecimal DER. */
const KEYWORDS: Readonly<Record<string, string>> = {
  "2.5.4.3": "CN",
  "2.5.4.6": "C",
  "2.5.4.7": "L",
  "2.5.4.8": "ST",
  "2.5.4.9": "STREET",
  "2.5.4.10": "O",
  "2.5.4.11": "OU",
  "0.9.2342.19200300.100.1.1": "UID",
  "0.9.2342.19200300.100.1.25": "DC",
};

/** The text of `Certificate.subject`, with its last part first: `CN=ann,O=Example`. */
export function nameText(name: Buffer): string {
  const parts = new Der(name).rest(Tag.set).toReversed();
  return parts.map((part) => part.rest(Tag.sequence).map(attributeText).join("+")).join(",");
}

function attributeText(attribute: Der): string {
  const oid = attribute.next(Tag.oid).asOid();
  const value = attribute.next();
  if (!(oid in KEYWORDS)) return `${oid}=#${encodeDer(value.tag, value.bytes).toString("hex")}`;
  return `${KEYWORDS[oid]}=${readText(value).replace(/[,=+<>#;"\\]|^ | $/g, "\\$&")}`;
}
