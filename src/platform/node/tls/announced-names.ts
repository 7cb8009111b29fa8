// A server names its CAs to each client, which chooses its certificate by them. Node takes these
// names only from certificates, and lets OpenSSL use those as issuers too. Of two CAs with one
// name, OpenSSL may try the wrong one. The error of that signature check stays in its queue, and
// fails the handshake if the next message has not arrived yet. So OpenSSL gets stand-ins that can
// sign nothing.

import type { Certificate } from "../../../x509/certificate.ts";
import { encodeDer, Tag } from "../../../x509/der.ts";
import { pemText } from "../../../x509/pem.ts";

/** An unsigned PEM certificate with the subject of `authority`, and a key for key exchange only. */
export function standInFor(authority: Certificate): string {
  const x25519 = encodeDer(Tag.sequence, encodeDer(Tag.oid, Buffer.of(43, 101, 110)));
  const zeros = encodeDer(Tag.bitString, Buffer.alloc(1 + 32));
  const time = encodeDer(Tag.utcTime, Buffer.from("700101000000Z"));
  const name = encodeDer(Tag.sequence, authority.subject);
  const serial = encodeDer(Tag.integer, Buffer.of(1));
  const validity = encodeDer(Tag.sequence, time, time);
  const key = encodeDer(Tag.sequence, x25519, zeros);
  const signed = encodeDer(Tag.sequence, serial, x25519, name, validity, name, key);
  return pemText({ label: "CERTIFICATE", der: encodeDer(Tag.sequence, signed, x25519, zeros) });
}
