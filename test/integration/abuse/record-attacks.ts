// Input that carries little or nothing: each pattern of TLS records on each TLS listener, and
// single bytes on every listener.
import assert from "node:assert/strict";
import { once } from "node:events";
import { setImmediate as nextIteration, setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";
import {
  FILLER,
  patternsOf,
  RECORD_PATTERNS,
  type RecordPattern,
  type RecordSender,
  RecordType,
  sealAll,
} from "../../../src/x509/testing/raw-records.ts";
import { type Attacker, patiently } from "./attacker.ts";
import type { Attack } from "./attacks.ts";

/** A program that has not dealt with a flood after this time never will. */
const VERDICT_MS = 30_000;
/** The suite seals each record, which takes as long as a server needs to open it. */
const CONNECTIONS = 8;
/** Root's client runs in this process too, and gets a turn after this many records. */
const SLICE_RECORDS = 500;
/** After this, `FILLER` is a header's value. */
const OPEN_HEAD = Buffer.from("GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\nX:");
/** An HTTP/1.1 connection pauses its socket when more than this waits behind a request. */
const PIPELINED_BYTES = 16 * 1024;

const patternNamed = (name: string) => RECORD_PATTERNS.find((each) => each.name === name)!;

/** Seals the records of all connections first, so that they arrive together. */
async function sendTogether(
  senders: readonly RecordSender[],
  recordsOf: (sender: RecordSender) => Iterable<Buffer>,
): Promise<void> {
  const floods: Buffer[] = [];
  for (const sender of senders) {
    const records: Buffer[] = [];
    for (const record of recordsOf(sender)) {
      records.push(record);
      if (records.length % SLICE_RECORDS === 0) await nextIteration();
    }
    floods.push(Buffer.concat(records));
  }
  await patiently(senders.map((sender, at) => sender.send([floods[at]!])));
}

/** The program must close the connections, or slow them and name their host in its log. */
async function expectOutcome(
  attacker: Attacker,
  senders: readonly RecordSender[],
  { outcome }: RecordPattern,
): Promise<void> {
  const line = new RegExp(`"${attacker.host}:\\d+".*"${outcome} connection on`);
  const isDealtWith = (): boolean => {
    const areClosed = senders.every(({ socket }) => socket.destroyed);
    if (outcome === "refused") return areClosed;
    const isNamed = line.test(attacker.readLog());
    // A protocol may close a connection for the plaintext that it has sent.
    return outcome === "closed" ? areClosed && isNamed : areClosed || isNamed;
  };
  for (const endMs = performance.now() + VERDICT_MS; !isDealtWith(); await sleep(20))
    assert.ok(performance.now() < endMs, `the connections were not ${outcome}, or not logged`);
}

// Records without plaintext, such as key updates, cost CPU too. Unless they are metered, they
// silence the port, and the watchdog takes the busy I/O thread for a hung one.
function flood(pattern: RecordPattern, name: string, connections: number, count: number): Attack {
  return {
    name,
    needs: "TLS",
    async run(attacker) {
      const senders = await attacker.recordSenders(connections, pattern.versions[0]!);
      await sendTogether(senders, (sender) => sealAll(sender, pattern, count));
      await expectOutcome(attacker, senders, pattern);
    },
  };
}

/** The watch keeps its connection from reading, so the single bytes wait in the server. */
async function queueSingleBytes(attacker: Attacker): Promise<void> {
  const watch = attacker.post("/v3/watch", JSON.stringify({ create_request: { key: btoa("a") } }));
  const senders = await attacker.recordSenders(400, "TLSv1.3");
  await sendTogether(senders, (sender) => [
    sender.seal(RecordType.data, watch),
    sender.seal(RecordType.data, Buffer.alloc(PIPELINED_BYTES, FILLER)),
    ...sealAll(sender, patternNamed("single bytes"), 9000),
  ]);
  await sleep(5000);
}

/** The attacks on TLS listeners. They need no login. */
export const RECORD_ATTACKS: readonly Attack[] = [
  ...patternsOf("client").map((pattern) =>
    flood(
      { ...pattern, versions: [pattern.version] },
      `${pattern.name} in ${pattern.version}`,
      CONNECTIONS,
      pattern.count,
    ),
  ),
  { ...flood(patternNamed("key updates"), "a backlog of key updates", 32, 40_000), isSlow: true },
  { name: "single bytes behind watches", needs: "TLS", isSlow: true, run: queueSingleBytes },
];

/** Each byte arrives in a TCP segment of its own. */
export const TINY_READS: Attack = {
  name: "single bytes on many connections",
  isSlow: true,
  async run(attacker) {
    const sockets = await attacker.flood(200, Buffer.concat([OPEN_HEAD, Buffer.alloc(8000, "x")]));
    for (let round = 0; round < 1000; round++) {
      for (const socket of sockets) socket.setNoDelay(true).write(FILLER);
      await nextIteration();
    }
  },
};

/** Sends `request` on a new TLS connection, and returns the first bytes of the answer. */
export async function askOverTls(port: number, request: string): Promise<string> {
  const socket = tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false, ca: [] });
  try {
    socket.on("end", () => socket.destroy(new Error("closed without an answer"))).write(request);
    return String(await once(socket, "data"));
  } finally {
    socket.destroy();
  }
}

/** Whether a listener finishes a TLS handshake. */
export async function servesTls(port: number): Promise<boolean> {
  const socket = tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false, ca: [] });
  // A plaintext server may wait for the rest of a request.
  await patiently([once(socket, "secureConnect")]);
  const isSecure = socket.getPeerFinished() !== undefined && !socket.destroyed;
  socket.on("error", () => {}).destroy();
  return isSecure;
}
