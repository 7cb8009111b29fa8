/**
 * `node bench/micro/h2.ts`: CPU time per unary request in the HTTP/2 engine alone, without sockets.
 * The header blocks are those of a gRPC client in Go: all headers are indexed except
 * `grpc-timeout`, which differs in each request and so changes the dynamic table.
 */
import { H2Connection } from "../../src/wire/h2/connection.ts";
import { HpackDecoder } from "../../src/wire/h2/hpack/decoder.ts";
import {
  encodeConstantBlock,
  type FieldInput,
  HeaderTemplate,
  HpackEncoder,
} from "../../src/wire/h2/hpack/encoder.ts";
import {
  data,
  headers,
  join,
  PREFACE,
  settings,
  windowUpdate,
} from "../../src/wire/h2/testing/raw-frames.ts";
import type { H2Handler, HeaderList } from "../../src/wire/h2/types.ts";

const REQUESTS_PER_ROUND = 200_000;
const ROUNDS = 7;
const PUT_BYTES = 300;

/** Runs several rounds and prints the fastest: other work on the machine can only add time. */
function measure(name: string, operations: number, run: () => void): void {
  run();
  let bestUs = Number.POSITIVE_INFINITY;
  for (let round = 0; round < ROUNDS; round++) {
    const before = process.cpuUsage();
    run();
    const used = process.cpuUsage(before);
    bestUs = Math.min(bestUs, (used.user + used.system) / operations);
  }
  console.log(`${name.padEnd(52)} ${bestUs.toFixed(3)} µs`);
}

const constantFields: FieldInput[] = [
  [":method", "POST"],
  [":scheme", "http"],
  [":path", "/etcdserverpb.KV/Put"],
  [":authority", "127.0.0.1:2379"],
  ["content-type", "application/grpc"],
  ["user-agent", "grpc-go/1.79.3"],
  ["te", "trailers"],
  ["grpc-accept-encoding", "gzip"],
];

const timeoutField = (i: number): FieldInput => [
  "grpc-timeout",
  `${4_900_000 + (i % 99_000)}u`,
  "index",
];

const goBlocks = (encoder: HpackEncoder, count: number): Uint8Array[] =>
  Array.from({ length: count }, (_, i) =>
    encoder.encode([...constantFields, timeoutField(i)]).slice(),
  );

class EchoHandler implements H2Handler {
  connection!: H2Connection;
  readonly reply = {
    headerBlock: encodeConstantBlock([
      [":status", "200"],
      ["content-type", "application/grpc"],
    ]),
    trailerBlock: encodeConstantBlock([
      ["grpc-status", "0"],
      ["grpc-message", ""],
    ]),
    prefix: new Uint8Array(5),
    bytes: new Uint8Array(30),
    start: 0,
    end: 30,
  };
  heard = 0;

  onHeaders(_streamId: number, fields: HeaderList): void {
    for (let i = 0; i < fields.count; i++) {
      const field = fields.fields[i];
      if (field.tag === 0) field.tag = field.name === ":path" ? 7 : 1;
      else this.heard += field.tag;
    }
  }
  onData(streamId: number, _bytes: Uint8Array, _start: number, _end: number, last: boolean): void {
    if (last) this.connection.sendReply(streamId, this.reply);
  }
  onTrailers(): void {}
  onReset(): void {}
  onWritable(): void {}
  onSourceFailed(): void {}
  onGoaway(): void {}
  onPingAck(): void {}
  onSettings(): void {}
  onDrained(): void {}
  onConnectionError(_code: number, text: string): void {
    throw new Error(text);
  }
}

function measureHpack(): void {
  const blocks = goBlocks(new HpackEncoder(4096), REQUESTS_PER_ROUND);
  measure("HPACK decode, Go client, timeout moves the table", REQUESTS_PER_ROUND, () => {
    const decoder = new HpackDecoder(1 << 24);
    for (const block of blocks) {
      if (!decoder.decode(block, 0, block.length)) throw new Error("bad block");
    }
  });
  measure("HPACK encode, all fields", REQUESTS_PER_ROUND, () => {
    const encoder = new HpackEncoder(4096);
    for (let i = 0; i < REQUESTS_PER_ROUND; i++)
      encoder.encode([...constantFields, timeoutField(i)]);
  });
  measure("HPACK encode, template and a literal timeout", REQUESTS_PER_ROUND, () => {
    const encoder = new HpackEncoder(4096);
    const template = new HeaderTemplate(constantFields);
    for (let i = 0; i < REQUESTS_PER_ROUND; i++) {
      const [name, value] = timeoutField(i);
      encoder.encodeTemplate(template, [[name, value, "literal"]]);
    }
  });
}

/** What a client sends, in the pieces that a socket would deliver: `together` requests in each. */
function clientChunks(together: number): Uint8Array[] {
  const blocks = goBlocks(new HpackEncoder(4096), REQUESTS_PER_ROUND);
  const body = new Uint8Array(PUT_BYTES);
  const chunks = [join([PREFACE, settings(), windowUpdate(0, 2 ** 30)])];
  for (let i = 0; i < REQUESTS_PER_ROUND; i += together) {
    const pieces: Uint8Array[] = [];
    for (let j = i; j < i + together && j < REQUESTS_PER_ROUND; j++) {
      pieces.push(headers(2 * j + 1, blocks[j], false), data(2 * j + 1, body, true));
    }
    chunks.push(Buffer.concat(pieces));
  }
  return chunks;
}

function measureServer(): void {
  for (const together of [1, 8, 64]) {
    const chunks = clientChunks(together);
    measure(`request + reply, ${together} in a read, window open`, REQUESTS_PER_ROUND, () => {
      const handler = new EchoHandler();
      const connection = new H2Connection("server", {}, handler);
      handler.connection = connection;
      for (const chunk of chunks) {
        connection.receive(chunk);
        connection.takeOutput();
        connection.recycleOutput();
      }
    });
  }
}

measureHpack();
measureServer();
