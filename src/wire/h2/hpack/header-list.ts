import type { HeaderField, HeaderList } from "../types.ts";
import type { DecodedField } from "../headers/kind.ts";

/** An array longer than this is dropped after its block. */
const KEPT_FIELDS_MAX = 128;
/** A list of more bytes is also dropped, so that an idle connection does not retain it. */
const KEPT_FIELDS_MAX_BYTES = 8192;

/** The fields that a decoder has found in a block; used again for the next block. */
export class DecodedList implements HeaderList {
  fields: DecodedField[] = [];
  count = 0;
  /** Size as SETTINGS_MAX_HEADER_LIST_SIZE counts it, with fields that were left out, bytes. */
  sizeBytes = 0;
  /** True when the list was larger than allowed: the fields beyond the limit were left out. */
  truncated = false;
  readonly #maxBytes: number;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  clear(): void {
    if (this.fields.length > KEPT_FIELDS_MAX) this.fields = [];
    this.count = 0;
    this.sizeBytes = 0;
    this.truncated = false;
  }

  /** Call when the consumer has finished reading the list. */
  release(): void {
    if (this.sizeBytes > KEPT_FIELDS_MAX_BYTES) this.fields = [];
  }

  add(field: DecodedField): void {
    this.sizeBytes += field.sizeBytes;
    if (this.sizeBytes > this.#maxBytes) this.truncated = true;
    else this.fields[this.count++] = field;
  }

  get(name: string): string | undefined {
    for (let i = 0; i < this.count; i++) {
      const field: HeaderField = this.fields[i];
      if (field.name === name) return field.value;
    }
    return undefined;
  }
}
