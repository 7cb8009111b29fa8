/** A field as the JSON mapping sees it. */
export interface FieldDescriptor {
  /** The name in the .proto file, used for output. */
  readonly name: string;
  /** The lowerCamelCase name, also accepted on input. */
  readonly jsonName: string;
  /** The TypeScript property name, or the `case` name for a oneof member. */
  readonly prop: string;
  readonly kind:
    | "bytes"
    | "string"
    | "bool"
    | "uint"
    | "int"
    | "uint64"
    | "int64"
    | "int32"
    | "uint32"
    | "enum"
    | "message";
  readonly repeated: boolean;
  /** The property of the oneof it belongs to. */
  readonly oneof: string | undefined;
  /** Full name of its message type. */
  readonly message: string | undefined;
  /** The numbers of its enum by name. */
  readonly values: Readonly<Record<string, number>> | undefined;
}

/** A message with the generated functions that make, read and write it. */
export interface MessageDescriptor {
  readonly create: () => object;
  readonly decode: (bytes: Uint8Array, start: number, end: number) => object;
  /** Encodes a message returned by `create` or `decode`. */
  readonly encodeToBytes: (message: never) => Uint8Array;
  /** In ascending order of their numbers, which is that of their declaration. */
  readonly fields: readonly FieldDescriptor[];
}
