import assert from "node:assert/strict";
import { test } from "node:test";
import { fromHex } from "../../base/testing/bytes.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { AppendDecoder, AppendEncoder } from "./append-stream.ts";
import {
  MessageDecoder,
  MessageEncoder,
  type StreamDecoder,
  type StreamEncoder,
  StreamError,
} from "./message-stream.ts";

const A = 0xe765e731bd1bb1a3n;
const B = 0x8176a2a220fedc19n;
/** The fields `to` and `from` of a message. */
const A_TO_B = "1099b8fb87a2d4a8bb8101 18a3e3eee89be6f9b2e701";
const B_TO_A = "10a3e3eee89be6f9b2e701 1899b8fb87a2d4a8bb8101";
/** The requests `put foo bar` and `put foo baz`. */
const PUT_BAR = "220a0a03666f6f1203626172 a2060b0881f681e682b9e6d1b101";
const PUT_BAZ = "220a0a03666f6f120362617a a2060b0884f681e682b9e6d1b101";

/** A frame in etcd's format, and its message; null for a heartbeat of the stream. */
type Frame = readonly [hex: string, message: Message | null];

function entry(term: number, index: number, data: string): Entry {
  return { type: EntryType.normal, term, index, data: fromHex(data) };
}

function sent(from: bigint, type: MessageType, fields: Partial<Message>): Message {
  return Object.assign(new Message(type, from === A ? B : A), { from }, fields);
}

function append(fields: Partial<Message>): Message {
  return sent(A, MessageType.app, { term: 2, logTerm: 2, ...fields });
}

const APPENDS: readonly Frame[] = [
  [
    `02 0000000000000042 0803 ${A_TO_B} 2002 2802 3006 3a20 1002 1807 221a ${PUT_BAR} 4006`,
    append({ index: 6, entries: [entry(2, 7, PUT_BAR)], commit: 6 }),
  ],
  [
    `01 0000000000000001 0000000000000020 1002 1808 221a ${PUT_BAZ} 0000000000000007`,
    append({ index: 7, entries: [entry(2, 8, PUT_BAZ)], commit: 7 }),
  ],
  ["00", null],
  ["01 0000000000000000 0000000000000008", append({ index: 8, commit: 8 })],
  // Each of these needs a full frame: the index jumps; the term rises; both terms rise.
  [`02 000000000000001e 0803 ${A_TO_B} 2002 2802 3005`, append({ index: 5 })],
  [`02 000000000000001e 0803 ${A_TO_B} 2003 2802 3005`, append({ index: 5, term: 3 })],
  [`02 000000000000001e 0803 ${A_TO_B} 2004 2804 3005`, append({ index: 5, term: 4, logTerm: 4 })],
];

const MESSAGES: readonly Frame[] = [
  [
    `000000000000001c 0804 ${B_TO_A} 2002 3007`,
    sent(B, MessageType.appResp, { term: 2, index: 7 }),
  ],
  [
    `0000000000000026 0808 ${A_TO_B} 2002 4009 6208 0100000000000000`,
    sent(A, MessageType.heartbeat, { term: 2, commit: 9, context: fromHex("0100000000000000") }),
  ],
  ["0000000000000002 0808", null],
  [
    `0000000000000024 080f ${B_TO_A} 3a0a 2208 b1a399c82cc07b09`,
    sent(B, MessageType.readIndex, { entries: [entry(0, 0, "b1a399c82cc07b09")] }),
  ],
  [
    `000000000000001e 0811 ${B_TO_A} 2003 2802 3009`,
    sent(B, MessageType.preVote, { term: 3, logTerm: 2, index: 9 }),
  ],
  [
    `000000000000001c 0812 ${A_TO_B} 2002 5001`,
    sent(A, MessageType.preVoteResp, { term: 2, reject: true }),
  ],
];

/** etcd 3.6 also writes the fields that are zero, and 3.5 adds an empty snapshot. */
const OLDER_MESSAGES: readonly Frame[] = [
  ["0000000000000014 0808 1000 1800 2000 2800 3000 4000 5000 5800 6800", null],
  ["000000000000001e 0808 1000 1800 2000 2800 3000 4000 4a0a12080a02280010001800 5000 5800", null],
  [
    `0000000000000030 0804 ${B_TO_A} 2002 2800 3007 4000 4a0a12080a02280010001800 5000 5800`,
    sent(B, MessageType.appResp, { term: 2, index: 7 }),
  ],
];

/** The next frame of `encoder`, without the HTTP chunk around it. */
function encode(encoder: StreamEncoder, message: Message): Uint8Array {
  const chunks: Uint8Array[] = [];
  const write = (bytes: Uint8Array): void => void chunks.push(bytes);
  const body = new ChunkedBody({ write, end: () => {}, queuedBytes: () => 0 });
  const size = encoder.encode(message, body);
  body.flush();
  const chunk = Buffer.concat(chunks);
  const frame = Uint8Array.from(chunk.subarray(chunk.indexOf("\r\n") + 2, -2));
  assert.equal(size, frame.length);
  return frame;
}

/** Decodes `hex` in pieces that end at `cuts`. */
function decode(decoder: StreamDecoder, hex: string, cuts: readonly number[] = []): Message[] {
  const bytes = fromHex(hex);
  const messages: Message[] = [];
  let start = 0;
  for (const end of [...cuts, bytes.length]) {
    decoder.push(bytes, start, end, (message) => messages.push(message));
    // A socket uses its buffer again.
    bytes.fill(0xff, start, end);
    start = end;
  }
  return messages;
}

for (const [name, Encoder, frames] of [
  ["appends", AppendEncoder, APPENDS],
  ["messages", MessageEncoder, MESSAGES],
] as const) {
  test(`${name} are written as etcd writes them`, () => {
    const encoder = new Encoder();
    for (const [hex, message] of frames) {
      const written = message === null ? encoder.heartbeat : encode(encoder, message);
      assert.deepEqual(written, fromHex(hex), hex);
    }
  });
}

for (const [name, open, frames] of [
  ["appends", () => new AppendDecoder(A, B), APPENDS],
  ["messages", () => new MessageDecoder(), [...MESSAGES, ...OLDER_MESSAGES]],
] as const) {
  test(`etcd's ${name} are read, wherever the stream is cut`, () => {
    const stream = frames.map(([hex]) => hex).join("");
    const expected = frames.flatMap(([, message]) => message ?? []);
    const cuts = [...fromHex(stream).keys()];
    for (const cut of cuts) assert.deepEqual(decode(open(), stream, [cut]), expected, `at ${cut}`);
    assert.deepEqual(decode(open(), stream, cuts), expected, "byte by byte");
  });
}

test("a frame that is too long or malformed breaks the stream", () => {
  // One announces a byte more than 512 MiB; in the other, a field has no value.
  for (const part of ["0000000020000001", "0000000000000001 08"]) {
    assert.throws(() => decode(new MessageDecoder(), part), StreamError, part);
    for (const hex of [`02 ${part}`, `01 0000000000000001 ${part}`]) {
      assert.throws(() => decode(new AppendDecoder(A, B), hex), StreamError, hex);
    }
  }
  assert.throws(() => decode(new AppendDecoder(A, B), "03"), /type 3/);
  assert.throws(() => decode(new AppendDecoder(A, B), "01 00000000ffffffff"), /too many entries/);
});
