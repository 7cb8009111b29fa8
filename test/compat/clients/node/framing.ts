/** Clients that depend on how a server treats pings, and on how it frames a message. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Etcd3 } from "etcd3";
import {
  clientFrame,
  FramingReader,
  webSocketRequest,
} from "../../../../src/edge/testing/framing.ts";
import { until } from "../../../until.ts";
import { type HardServer, startHardServer } from "../../connections/servers.ts";
import type { ServerProgram } from "../../ctl/servers.ts";
import { post } from "../../gateway/cases.ts";
import { send } from "../../gateway/client.ts";
import { runCase } from "./scene.ts";

/** Below the default of `--grpc-keepalive-min-time`. */
const PING_INTERVAL_MS = 3000;
/** A server that counts pings ends the connection at the fourth. */
const IDLE_MS = 5.5 * PING_INTERVAL_MS;

async function keepsWatch({ tlsUrl, caFile }: HardServer): Promise<void> {
  const etcd = new Etcd3({
    hosts: tlsUrl.replace("127.0.0.1", "localhost"),
    credentials: { rootCertificate: readFileSync(caFile) },
    grpcOptions: {
      "grpc.keepalive_time_ms": PING_INTERVAL_MS,
      "grpc.keepalive_timeout_ms": 60_000,
    },
  });
  try {
    const watcher = await etcd.watch().key("pinged").create();
    const losses: string[] = [];
    watcher.on("disconnected", (error) => losses.push(error.message));
    await sleep(IDLE_MS);
    assert.deepEqual(losses, []);
    await Promise.all([once(watcher, "put"), etcd.put("pinged").value("v").exec()]);
    await watcher.cancel();
  } finally {
    etcd.close();
  }
}

/** As Vitastor's client does, this one parses each frame. */
async function parsesFrames({ endpoint, plainUrl }: HardServer): Promise<void> {
  const key = btoa("framed");
  const value = Buffer.alloc(3_500_000, "v").toString("base64");
  const reader = new FramingReader();
  const socket = net.connect(Number(new URL(plainUrl).port), "127.0.0.1");
  try {
    socket.on("data", (piece: Buffer) => reader.push(piece)).write(webSocketRequest("watch"));
    await once(socket, "data");
    socket.write(clientFrame(JSON.stringify({ create_request: { key } })));
    await until(() => reader.units.length > 0);
    await send(endpoint, post("kv/put", { key, value }));
    await until(() => reader.units.length > 1);
    assert.ok(JSON.parse(reader.units[1]!).result.events[0].kv.value === value);
  } finally {
    socket.destroy();
  }
}

/** Runs the cases against a server of their own, and returns a line for each. */
export async function runFramingCases(program: ServerProgram): Promise<string[]> {
  await using server = await startHardServer(program);
  return await Promise.all([
    runCase("etcd3 keeps its watch over TLS with a ping every 3 s", () => keepsWatch(server)),
    runCase("a value of 3.5 MB arrives in one WebSocket frame", () => parsesFrames(server)),
  ]);
}
