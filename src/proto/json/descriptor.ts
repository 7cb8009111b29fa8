/** A field as the JSON mapping sees it. */
export interface FieldDescriptor {
  /** The name in the .proto file, used for output. */
  readonly name: string;
  /** The lowerCamelCase name, also accepted on input. */
  readonly jsonName: string;
  readonly number: number;
  readonly kind:
    | "bytes"
    | "string"
    | "bool"
    | "uint64"
    | "int64"
    | "int32"
    | "uint32"
    | "enum"
    | "message";
  readonly repeated: boolean;
  /** The full name of the oneof that it belongs to. */
  readonly oneof: string | undefined;
  /** Full name of its message type. */
  readonly message: string | undefined;
  /** The numbers of its enum by name. */
  readonly values: Readonly<Record<string, number>> | undefined;
}

/** The fields of a message, in ascending order of their numbers. */
export type MessageDescriptor = readonly FieldDescriptor[];
