import { ENTRY_OVERHEAD_BYTES } from "../headers/kind.ts";
import { huffmanEncode, huffmanLength } from "./huffman.ts";
import { STATIC_COUNT, STATIC_NAMES } from "./static-table.ts";

/**
 * How tables treat a field (RFC 7541 §6.2): `index` adds it to the dynamic table, for values that
 * are sent again; `literal` does not; `never` also forbids this to proxies, for secrets.
 */
export type Indexing = "index" | "literal" | "never";

/** A field to encode. Each character stands for a byte (latin1); the name is lower case. */
export type FieldInput = readonly [name: string, value: string, indexing?: Indexing];

/** Names whose values are secrets: `never` is their default (RFC 7541 §7.1.3). */
const SECRET_NAMES: ReadonlySet<string> = new Set(["authorization", "cookie", "token"]);

function fieldSize(name: string, value: string): number {
  return name.length + value.length + ENTRY_OVERHEAD_BYTES;
}

/** The bytes of one encoded block; grows by doubling. */
class BlockBuffer {
  bytes = new Uint8Array(256);
  length = 0;

  reserve(more: number): void {
    if (this.length + more <= this.bytes.length) return;
    const bigger = new Uint8Array(Math.max(2 * this.bytes.length, this.length + more));
    bigger.set(this.bytes.subarray(0, this.length));
    this.bytes = bigger;
  }

  /** Writes an integer (§5.1); `first` has the bits above the prefix. */
  integer(first: number, prefixBits: number, value: number): void {
    this.reserve(6);
    const full = (1 << prefixBits) - 1;
    if (value < full) {
      this.bytes[this.length++] = first | value;
      return;
    }
    this.bytes[this.length++] = first | full;
    let rest = value - full;
    while (rest >= 0x80) {
      this.bytes[this.length++] = (rest & 0x7f) | 0x80;
      rest >>>= 7;
    }
    this.bytes[this.length++] = rest;
  }

  /** Writes a string (§5.2), in Huffman code if that is shorter. */
  string(text: string): void {
    const coded = huffmanLength(text);
    if (coded < text.length) {
      this.integer(0x80, 7, coded);
      this.reserve(coded);
      this.length = huffmanEncode(text, this.bytes, this.length);
      return;
    }
    this.integer(0, 7, text.length);
    this.reserve(text.length);
    for (let i = 0; i < text.length; i++) this.bytes[this.length++] = text.charCodeAt(i);
  }

  literal(first: number, prefixBits: number, nameIndex: number, field: FieldInput): void {
    this.integer(first, prefixBits, nameIndex);
    if (nameIndex === 0) this.string(field[0]);
    this.string(field[1]);
  }
}

/**
 * Encodes a block with the static table and literals only. It can be sent on any connection at any
 * time, so it is used for replies that are always the same.
 */
export function encodeConstantBlock(fields: readonly FieldInput[]): Uint8Array {
  const block = new BlockBuffer();
  for (const field of fields) {
    const known = STATIC_NAMES.get(field[0]);
    const index = known?.values.get(field[1]);
    if (index !== undefined) block.integer(0x80, 7, index);
    else block.literal(indexingOf(field) === "never" ? 0x10 : 0, 4, known?.index ?? 0, field);
  }
  return block.bytes.slice(0, block.length);
}

function indexingOf(field: FieldInput): Indexing {
  return field[2] ?? (SECRET_NAMES.has(field[0]) ? "never" : "index");
}

/**
 * Fields that begin many blocks, such as those of one gRPC method. The encoded bytes are kept and
 * copied as long as the dynamic table does not change. A template belongs to a single encoder.
 */
export class HeaderTemplate {
  readonly fields: readonly FieldInput[];
  /** The encoder's count of table changes when `bytes` was encoded; -1 before that. */
  stamp = -1;
  bytes: Uint8Array = new Uint8Array(0);

  constructor(fields: readonly FieldInput[]) {
    this.fields = fields;
  }
}

/**
 * The entry numbers of a name in the dynamic table: the newest, and one for each value.
 */
interface DynamicName {
  newest: number;
  readonly values: Map<string, number>;
}

/** Encodes the header blocks of one direction of a connection (RFC 7541). */
export class HpackEncoder {
  #maxBytes: number;
  #sizeBytes = 0;
  /** Number of insertions so far. The first entry has number 1, the newest one this number. */
  #inserted = 0;
  /** Number of insertions and evictions so far. */
  #changes = 0;
  /** The entries, oldest first: `#entries[i]` has number `#oldest + i`. */
  #entries: FieldInput[] = [];
  #oldest = 1;
  readonly #names = new Map<string, DynamicName>();
  /**
   * Size updates that the next block has to begin with: the smallest size since the last block,
   * then the final one.
   */
  #smallestDue = -1;
  #finalDue = -1;
  readonly #block = new BlockBuffer();
  readonly #capBytes: number;

  /** @param capBytes largest table to use, even if the peer offers more. */
  constructor(capBytes: number) {
    this.#capBytes = capBytes;
    this.#maxBytes = Math.min(capBytes, 4096);
    if (this.#maxBytes < 4096) this.#smallestDue = this.#finalDue = this.#maxBytes;
  }

  /** Applies the peer's SETTINGS_HEADER_TABLE_SIZE; the next block announces the change (§4.2). */
  setPeerTableBytes(bytes: number): void {
    const max = Math.min(bytes, this.#capBytes);
    if (max === this.#maxBytes) return;
    this.#smallestDue = this.#finalDue < 0 ? max : Math.min(this.#smallestDue, max);
    this.#finalDue = max;
    this.#maxBytes = max;
    this.#evictTo(max);
  }

  /** True when `takeSizeUpdates` has to be sent before the next block. */
  get sizeUpdateDue(): boolean {
    return this.#finalDue >= 0;
  }

  /** The size updates that are due, for a block that was encoded without this encoder. */
  takeSizeUpdates(): Uint8Array {
    this.#block.length = 0;
    this.#writeSizeUpdates();
    return this.#block.bytes.slice(0, this.#block.length);
  }

  /** Encodes a block. The next call overwrites the result. */
  encode(fields: readonly FieldInput[]): Uint8Array {
    this.#block.length = 0;
    this.#writeSizeUpdates();
    for (const field of fields) this.#field(field);
    return this.#block.bytes.subarray(0, this.#block.length);
  }

  /** As `encode`, for the fields of a template followed by `fields`. */
  encodeTemplate(template: HeaderTemplate, fields: readonly FieldInput[]): Uint8Array {
    const block = this.#block;
    block.length = 0;
    this.#writeSizeUpdates();
    if (template.stamp === this.#changes) {
      const { bytes } = template;
      block.reserve(bytes.length);
      block.bytes.set(bytes, block.length);
      block.length += bytes.length;
    } else {
      const start = block.length;
      const before = this.#changes;
      for (const field of template.fields) this.#field(field);
      if (before === this.#changes) {
        template.bytes = block.bytes.slice(start, block.length);
        template.stamp = before;
      }
    }
    for (let i = 0; i < fields.length; i++) this.#field(fields[i]);
    return block.bytes.subarray(0, block.length);
  }

  #writeSizeUpdates(): void {
    if (this.#finalDue < 0) return;
    if (this.#smallestDue < this.#finalDue) this.#block.integer(0x20, 5, this.#smallestDue);
    this.#block.integer(0x20, 5, this.#finalDue);
    this.#smallestDue = this.#finalDue = -1;
  }

  #field(field: FieldInput): void {
    const [name, value] = field;
    const known = STATIC_NAMES.get(name);
    const staticIndex = known?.values.get(value);
    if (staticIndex !== undefined) {
      this.#block.integer(0x80, 7, staticIndex);
      return;
    }
    const dynamic = this.#names.get(name);
    const indexing = indexingOf(field);
    const number = indexing === "never" ? undefined : dynamic?.values.get(value);
    if (number !== undefined) {
      this.#block.integer(0x80, 7, this.#indexOf(number));
      return;
    }
    const nameIndex = known?.index ?? (dynamic === undefined ? 0 : this.#indexOf(dynamic.newest));
    if (indexing === "index" && fieldSize(name, value) <= this.#maxBytes) {
      this.#block.literal(0x40, 6, nameIndex, field);
      this.#insert(field);
    } else {
      this.#block.literal(indexing === "never" ? 0x10 : 0, 4, nameIndex, field);
    }
  }

  #indexOf(number: number): number {
    return STATIC_COUNT + 1 + this.#inserted - number;
  }

  #insert(field: FieldInput): void {
    const [name, value] = field;
    const size = fieldSize(name, value);
    this.#evictTo(this.#maxBytes - size);
    const number = ++this.#inserted;
    this.#changes++;
    this.#entries.push(field);
    this.#sizeBytes += size;
    const known = this.#names.get(name);
    if (known === undefined) {
      this.#names.set(name, { newest: number, values: new Map([[value, number]]) });
    } else {
      known.newest = number;
      known.values.set(value, number);
    }
  }

  #evictTo(bytes: number): void {
    let evicted = 0;
    while (this.#sizeBytes > bytes && evicted < this.#entries.length) {
      const [name, value] = this.#entries[evicted];
      const number = this.#oldest + evicted++;
      this.#sizeBytes -= fieldSize(name, value);
      const known = this.#names.get(name);
      if (known === undefined) continue;
      if (known.values.get(value) === number) known.values.delete(value);
      if (known.newest === number) this.#names.delete(name);
    }
    if (evicted === 0) return;
    this.#changes++;
    this.#entries.splice(0, evicted);
    this.#oldest += evicted;
  }
}
