/** Writes the history of a record once more, with values as Kubernetes 1.38 compresses them. */
import { createCipheriv } from "node:crypto";
import { deflateRawSync } from "node:zlib";
import { crc32c } from "../../../../src/base/crc32c.ts";
import { Client } from "../../../../src/client/index.ts";
import { launchServer } from "../../ctl/servers.ts";
import { checkedHistory, flagsOf, programOf, Recorder, type ServerRecord } from "../record.ts";
import { fillSegment, repeatHeartbeat } from "./record.ts";

const FRAME_MAGIC = Buffer.from("\0k8s");
const STORED = 0;
const DEFLATE = 1;
/** The API server frames only the kinds that its configuration selects. */
const FRAMED_KEYS = /^\/registry\/(configmaps|secrets|example\.com|apiextensions|deployments)/;
const SNAPSHOT_COUNT = 200;
const TIMEOUT_MS = 60_000;

function leb128(value: number): number[] {
  return value < 128 ? [value] : [(value % 128) + 128, ...leb128(Math.floor(value / 128))];
}

/** The frame of KEP-6264: its magic, an algorithm, a CRC32C of all other bytes, and a body. */
function frame(value: Uint8Array): Buffer {
  const deflated = Buffer.concat([Buffer.from(leb128(value.length)), deflateRawSync(value)]);
  const isShorter = deflated.length < value.length;
  const head = Buffer.from([...FRAME_MAGIC, isShorter ? DEFLATE : STORED]);
  const body = isShorter ? deflated : value;
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32LE(crc32c(Buffer.concat([head, body])));
  return Buffer.concat([head, checksum, body]);
}

/** As the provider `aescbc` does it, but always with the same initialization vector. */
function encrypt(value: Uint8Array): Buffer {
  const vector = Buffer.alloc(16);
  const cipher = createCipheriv("aes-256-cbc", Buffer.alloc(32, "k"), vector);
  const prefix = Buffer.from("k8s:enc:aescbc:v1:first:");
  return Buffer.concat([prefix, vector, cipher.update(value), cipher.final()]);
}

/** Compression comes before encryption, which the Widgets get. */
function storedForm(key: string, value: Uint8Array): Uint8Array {
  if (!FRAMED_KEYS.test(key)) return value;
  return key.includes("/widgets/") ? encrypt(frame(value)) : frame(value);
}

/** Returns a record with a single frame. The given record must not be encrypted. */
export async function recordCompressed(
  { writer, history }: ServerRecord,
  dataDir: string,
): Promise<ServerRecord> {
  const server = await launchServer(programOf(writer), flagsOf(writer, SNAPSHOT_COUNT), dataDir);
  await server.ready;
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: TIMEOUT_MS });
  const recorder = new Recorder(server, dataDir, { isPurged: true, hasAuth: false });
  try {
    // The earlier changes are compacted, and are not in the WAL that the record keeps.
    const cutAt = Math.floor(history.changes.length * 0.7);
    for (const [at, { key, kv }] of history.changes.entries()) {
      if (at === cutAt) await fillSegment(client, dataDir);
      if (kv === null) await client.kv.delete(key);
      else await client.kv.put(key, storedForm(key, kv.value));
    }
    await client.kv.compact(cutAt);
    await recorder.addSettledFrame(() => repeatHeartbeat(client));
  } finally {
    client.close();
    recorder.close();
    await server.kill();
  }
  return { writer, frames: recorder.frames, history: checkedHistory(dataDir) };
}
