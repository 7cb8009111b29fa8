import dgram from "node:dgram";
import { once } from "node:events";

/** The records of the server. Names have no dot at the end. */
export interface Zone {
  /** SRV records by the name of the service: host and port, the preferred ones first. */
  readonly services?: Readonly<Record<string, readonly (readonly [host: string, port: number])[]>>;
  /** The IPv4 address of each host. */
  readonly hosts?: Readonly<Record<string, string>>;
  /** Names for which the server reports a failure. */
  readonly broken?: readonly string[];
  /** Names for which the server never answers. */
  readonly silent?: readonly string[];
}

const TYPE_A = 1;
const TYPE_SRV = 33;
/** Response codes of RFC 1035. */
const OK = 0;
const SERVER_FAILURE = 2;
const NO_SUCH_NAME = 3;
const HEADER_BYTES = 12;

/** A small DNS server on loopback, for SRV and A records over UDP. */
export class DnsServer {
  /** The records; may be replaced at any time. */
  zone: Zone;
  readonly #socket = dgram.createSocket("udp4");

  private constructor(zone: Zone) {
    this.zone = zone;
    this.#socket.on("message", (message, from) => {
      if (this.zone.silent?.includes(readName(message).name) === true) return;
      this.#socket.send(this.#answer(message), from.port, from.address);
    });
  }

  /** Starts a server. With port 0 it takes a free one. */
  static async start(zone: Zone, address = "127.0.0.1", port = 0): Promise<DnsServer> {
    const server = new DnsServer(zone);
    server.#socket.bind(port, address);
    await once(server.#socket, "listening");
    return server;
  }

  /** Its address as Node's resolver expects it: `address:port`. */
  get address(): string {
    const { address, port } = this.#socket.address();
    return `${address}:${port}`;
  }

  close(): void {
    this.#socket.close();
  }

  #answer(query: Buffer): Buffer {
    const { name, end } = readName(query);
    const type = query.readUInt16BE(end);
    const question = query.subarray(HEADER_BYTES, end + 4);
    const { services = {}, hosts = {}, broken = [] } = this.zone;
    const records: Buffer[] = [];
    if (type === TYPE_SRV) {
      const found = services[name] ?? [];
      records.push(...found.map(([host, port], at) => srvData(host, port, at)));
    }
    const address = hosts[name];
    if (type === TYPE_A && address !== undefined) {
      records.push(Buffer.from(address.split(".").map(Number)));
    }
    const isKnown = name in services || name in hosts;
    const code = broken.includes(name) ? SERVER_FAILURE : isKnown ? OK : NO_SUCH_NAME;
    const header = Buffer.alloc(HEADER_BYTES);
    query.copy(header, 0, 0, 2);
    // Flags: an authoritative answer; recursion was requested and is available.
    header.writeUInt16BE(0x8580 | code, 2);
    header.writeUInt16BE(1, 4);
    header.writeUInt16BE(records.length, 6);
    return Buffer.concat([header, question, ...records.map((data) => record(type, data))]);
  }
}

/** Reads the name in a query, in lower case. `end` is the position after it. */
function readName(query: Buffer): { name: string; end: number } {
  const labels: string[] = [];
  let at = HEADER_BYTES;
  for (let length = query[at]!; length > 0; length = query[at]!) {
    labels.push(query.toString("latin1", at + 1, at + 1 + length));
    at += 1 + length;
  }
  return { name: labels.join(".").toLowerCase(), end: at + 1 };
}

/** A record for the name in the question, with a time to live of 0. */
function record(type: number, data: Buffer): Buffer {
  const head = Buffer.alloc(12);
  head.writeUInt16BE(0xc000 | HEADER_BYTES, 0);
  head.writeUInt16BE(type, 2);
  head.writeUInt16BE(1, 4);
  head.writeUInt16BE(data.length, 10);
  return Buffer.concat([head, data]);
}

function srvData(host: string, port: number, priority: number): Buffer {
  const head = Buffer.alloc(6);
  head.writeUInt16BE(priority, 0);
  head.writeUInt16BE(port, 4);
  const labels = host.split(".").flatMap((label) => {
    return [Buffer.from([label.length]), Buffer.from(label, "latin1")];
  });
  return Buffer.concat([head, ...labels, Buffer.from([0])]);
}
