/**
 * Protobuf wire-format primitives for the generated codecs and specialized hot paths. No function
 * allocates unless it says so. All state is in the cursor.
 */
export { Cursor, drain, enter, leave, malformed, mergeRecursive, ProtoError } from "./cursor.ts";
export { GROUP_DEPTH_MAX, MESSAGE_DEPTH_MAX, NUMBER_MAX } from "./cursor.ts";
export { EMPTY_BYTES, readBytes, readLength, readPair, readString, readTag } from "./read.ts";
export { readBool, readInt, readInt32, readInt64, readUint, readUint32 } from "./read.ts";
export { INVALID_TEXT, readUint64, skipField } from "./read.ts";
export { copyBytes, delimitedSize, ENCODE_DEPTH_MAX, finish, SizeTape, textSize } from "./write.ts";
export { writeBytes, writeTag, writeText } from "./write.ts";
export { varint64Size, varintSize, writePair, writeVarint, writeVarint64 } from "../base/varint.ts";
