// `redial PORT COUNT CA_FILE`: connects COUNT times as the client library does, and prints the
// outcome of each handshake.

import { once } from "node:events";
import { connectVerified, socketErrorText } from "../../src/client/tls.ts";

const [port, count, caFile = ""] = process.argv.slice(2);
const target = { kind: "tcp", host: "127.0.0.1", port: Number(port) } as const;
for (let left = Number(count); left > 0; left--) {
  const socket = connectVerified(target, { caFile }, "h2").end().resume();
  console.log(await once(socket, "close").then(() => "trusted", socketErrorText));
}
