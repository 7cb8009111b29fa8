/** Emits the descriptors of request and response messages for the JSON mapping. */
import { FileWriter, fileOf } from "./names.ts";
import type { Enum, Field, Message, Schema } from "./schema.ts";

/**
 * All requests, the responses of methods with an HTTP path, and what they contain, in declaration
 * order. Other responses may contain proto2 messages, which the JSON mapping does not cover.
 */
function rpcMessages(schema: Schema): Message[] {
  const all = [...schema.packages.values()].flatMap((p) => p.messages);
  const found = new Set<Message>();
  const add = (message: Message): void => {
    if (found.has(message)) return;
    found.add(message);
    for (const f of message.fields) if (f.kind === "message") add(f.type as Message);
  };
  const named = new Set(
    schema.methods.flatMap((m) => (m.paths.length > 0 ? [m.request, m.response] : [m.request])),
  );
  for (const message of all) if (named.has(message.fullName)) add(message);
  return all.filter((m) => found.has(m));
}

/** protobuf's own rule for JSON names: only what follows an underscore changes. */
function jsonName(name: string): string {
  return name.replace(/_+(.?)/g, (_, first: string) => first.toUpperCase());
}

function alias(pkg: string): string {
  return fileOf(pkg).replace(".ts", "").replaceAll("-", "_");
}

export function descriptorsText(schema: Schema): string {
  const messages = rpcMessages(schema);
  const enums = messages.flatMap((m) => m.fields).filter((f) => f.kind === "enum");
  const packages = [...new Set(enums.map((f) => f.type!.pkg))].toSorted();
  const out = new FileWriter("");
  for (const pkg of packages) {
    out.add(`import * as ${alias(pkg)} from "./${fileOf(pkg)}";`);
  }
  out.add('import type { MessageDescriptor } from "../json/descriptor.ts";', "");
  out.add("/** By full name: all requests, the gateway's responses, and what is in them. */");
  out.add("export const messageDescriptors: Readonly<Record<string, MessageDescriptor>> = {");
  for (const m of messages) {
    out.add(`  ${JSON.stringify(m.fullName)}: [`);
    for (const f of m.fields) out.add(`    ${fieldText(f, m)},`);
    out.add("  ],");
  }
  out.add("};", "");
  return out.text();
}

function fieldText(f: Field, owner: Message): string {
  const parts = [
    `name: ${JSON.stringify(f.name)}`,
    `jsonName: ${JSON.stringify(jsonName(f.name))}`,
    `number: ${f.number}`,
    `kind: "${f.kind.replace(/int$/, "int64")}"`,
    `repeated: ${f.repeated}`,
    `oneof: ${f.oneof === undefined ? "undefined" : `"${owner.fullName}.${f.oneof.name}"`}`,
  ];
  const message = f.kind === "message" ? JSON.stringify((f.type as Message).fullName) : "undefined";
  const values = f.kind === "enum" ? enumName(f.type as Enum) : "undefined";
  return `{ ${[...parts, `message: ${message}`, `values: ${values}`].join(", ")} }`;
}

function enumName(e: Enum): string {
  return `${alias(e.pkg)}.${e.name}`;
}
