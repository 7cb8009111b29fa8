// Finds the remote side's certificates in its handshake before OpenSSL does. OpenSSL examines them
// as soon as they arrive, and Node has no hook before that. The filter can only refuse: it grants
// no trust.

import type { CipherGCMTypes } from "node:crypto";
import { checkCost } from "../cost.ts";
import { nodeCrypto } from "../openssl.ts";

/** One end of a TLS connection. */
export type Side = "client" | "server";

// The formats of records and messages (RFC 8446 §4 and §5).
const RecordType = { handshake: 22, encrypted: 23 } as const;
const MessageType = {
  clientHello: 1,
  serverHello: 2,
  encryptedExtensions: 8,
  certificate: 11,
  certificateRequest: 13,
} as const;
const RECORD_HEAD_BYTES = 5;
const MESSAGE_HEAD_BYTES = 4;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** The messages that each side may send before its certificates. OpenSSL checks their order. */
const EARLIER_MESSAGES: Readonly<Record<Side, readonly number[]>> = {
  client: [MessageType.clientHello],
  server: [
    MessageType.serverHello,
    MessageType.encryptedExtensions,
    MessageType.certificateRequest,
  ],
};

const SUITES: Readonly<Record<string, readonly [cipher: string, keyBytes: number, hash: string]>> =
  {
    TLS_AES_128_GCM_SHA256: ["aes-128-gcm", 16, "sha256"],
    TLS_AES_256_GCM_SHA384: ["aes-256-gcm", 32, "sha384"],
    TLS_CHACHA20_POLY1305_SHA256: ["chacha20-poly1305", 32, "sha256"],
  };

/** Invariant: until the certificates have passed, input that the filter cannot read is refused. */
export class CertificateFilter {
  /** True once the Certificate message has passed. OpenSSL accepts no second one. */
  isDone = false;
  readonly #sender: Side;
  /** The bytes of an incomplete record, and those of an incomplete message. */
  #records: Buffer = Buffer.of();
  #messages: Buffer = Buffer.of();
  /** Null with TLS 1.2, which sends certificates unencrypted. */
  #decrypt: ((head: Buffer, body: Buffer) => Buffer) | null = null;

  constructor(sender: Side) {
    this.#sender = sender;
  }

  /** The number of bytes that complete the current record, or else its head. */
  get missingBytes(): number {
    const records = this.#records;
    const bodyBytes = records.length < RECORD_HEAD_BYTES ? 0 : records.readUInt16BE(3);
    return RECORD_HEAD_BYTES + bodyBytes - records.length;
  }

  /** Sets the sender's handshake traffic secret of TLS 1.3 (RFC 8446 §7.3). */
  setSecret(suite: string, secret: Buffer): void {
    // A program can add suites to Node's defaults. Without a key, their records are refused.
    if (!(suite in SUITES)) return;
    const { createDecipheriv, createHmac } = nodeCrypto();
    const [cipher, keyBytes, hash] = SUITES[suite]!;
    const expand = (label: string, length: number): Buffer => {
      const info = Buffer.of(0, length, label.length, ...Buffer.from(label), 0, 1);
      return createHmac(hash, secret).update(info).digest().subarray(0, length);
    };
    const key = expand("tls13 key", keyBytes);
    const iv = expand("tls13 iv", NONCE_BYTES);
    let sequence = 0;
    this.#decrypt = (head, body) => {
      const nonce = Buffer.from(iv);
      nonce.writeInt32BE(iv.readInt32BE(NONCE_BYTES - 4) ^ sequence++, NONCE_BYTES - 4);
      const decipher = createDecipheriv(cipher as CipherGCMTypes, key, nonce, {
        authTagLength: TAG_BYTES,
      });
      decipher.setAAD(head).setAuthTag(body.subarray(-TAG_BYTES));
      return Buffer.concat([decipher.update(body.subarray(0, -TAG_BYTES)), decipher.final()]);
    };
  }

  /** Reads the sender's next bytes. @throws Error if they must not reach OpenSSL. */
  push(bytes: Buffer): void {
    if (this.isDone) return;
    this.#records = Buffer.concat([this.#records, bytes]);
    while (!this.isDone && this.#records.length >= RECORD_HEAD_BYTES) {
      const records = this.#records;
      const end = RECORD_HEAD_BYTES + records.readUInt16BE(3);
      if (end > records.length) return;
      this.#records = records.subarray(end);
      this.#readRecord(
        records.subarray(0, RECORD_HEAD_BYTES),
        records.subarray(RECORD_HEAD_BYTES, end),
      );
    }
  }

  #readRecord(head: Buffer, body: Buffer): void {
    if (head[0] === RecordType.handshake && this.#decrypt === null) return this.#readMessages(body);
    if (head[0] !== RecordType.handshake && head[0] !== RecordType.encrypted) return;
    if (this.#decrypt === null) throw new Error("unexpected record");
    const padded = this.#decrypt(head, body);
    const typeAt = padded.findLastIndex((byte) => byte !== 0);
    // OpenSSL can skip an empty record as early data, and would then decrypt other records than we.
    if (typeAt < 0) throw new Error("record without a content type");
    if (padded[typeAt] === RecordType.handshake) this.#readMessages(padded.subarray(0, typeAt));
  }

  #readMessages(bytes: Buffer): void {
    this.#messages = Buffer.concat([this.#messages, bytes]);
    while (!this.isDone && this.#messages.length >= MESSAGE_HEAD_BYTES) {
      const messages = this.#messages;
      const end = MESSAGE_HEAD_BYTES + messages.readUIntBE(1, 3);
      if (end > messages.length) return;
      this.#messages = messages.subarray(end);
      if (EARLIER_MESSAGES[this.#sender].includes(messages[0]!)) continue;
      if (messages[0] !== MessageType.certificate) throw new Error("unexpected message");
      checkCost(certificatesOf(messages.subarray(MESSAGE_HEAD_BYTES, end), this.#decrypt !== null));
      this.isDone = true;
    }
  }
}

/** TLS 1.3 has a context before the list, and extensions after each certificate. */
function certificatesOf(message: Buffer, isTls13: boolean): Buffer[] {
  const certificates = [];
  for (let at = (isTls13 ? 1 + message.readUInt8(0) : 0) + 3; at < message.length;) {
    const end = at + 3 + message.readUIntBE(at, 3);
    certificates.push(message.subarray(at + 3, end));
    at = end + (isTls13 ? 2 + message.readUInt16BE(end) : 0);
  }
  return certificates;
}
