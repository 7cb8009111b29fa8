// Tells the page when a change was committed, from the backup of `skeinctl console --from`.

import { CONSOLE_PATH } from "../../edge/http/console.ts";
import type { Exchange } from "../../edge/http/exchange.ts";
import type { HttpReply } from "../../platform/http.ts";
import { jsonReply } from "../../wire/http1/reply.ts";
import type { ChangeTime, SeenChange } from "../backup/change-time.ts";
import { BackupError } from "../backup/target.ts";

/** The page posts a `SeenChange` here as JSON, with its bytes in base64. */
export const TIME_PATH = `${CONSOLE_PATH}time`;
/** The largest value that etcd recommends to allow, 10 MiB, fits in base64. */
const BODY_BYTES_MAX = 16 * 2 ** 20;

/** See `findChangeTime`. */
export type FindTime = (change: SeenChange) => Promise<ChangeTime | null>;

function changeOf(body: Buffer | null): SeenChange | null {
  try {
    const { revision, key, value } = JSON.parse(String(body));
    const bytes = (text: unknown): Buffer => Buffer.from(String(text), "base64");
    return { revision: Number(revision), key: bytes(key), value: bytes(value) };
  } catch {
    return null;
  }
}

/** Answers with a `ChangeTime`, or with null. */
export async function timeReply(exchange: Exchange, findTime: FindTime): Promise<HttpReply> {
  const change = changeOf(await exchange.body(BODY_BYTES_MAX));
  if (change === null) return jsonReply(400, '{"message":"the body is not a change"}');
  try {
    return jsonReply(200, JSON.stringify(await findTime(change)));
  } catch (error) {
    if (!(error instanceof BackupError)) throw error;
    return jsonReply(503, JSON.stringify({ message: error.message }));
  }
}
