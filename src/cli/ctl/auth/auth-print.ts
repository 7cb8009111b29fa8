import { byteText, toByteString } from "../../../base/text.ts";
import { encodeResult, PERMISSION_TYPES, prefixEnd } from "../../../client/index.ts";
import type {
  AuthResult,
  AuthStatusResult,
  Permission,
  PermissionsResult,
  RolesResult,
  UsersResult,
} from "../../../client/index.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import type { Invocation } from "../io.ts";
import { FieldsPrinter } from "../print/fields.ts";
import { bool, bytes, header, list, number, object, quoted } from "../print/json.ts";
import { unsupported } from "../print/printer.ts";

/** One response in every output format. */
interface Formats {
  readonly simple: readonly string[];
  /** The fields after the header. */
  readonly json: Parameters<typeof object>[0];
  /** The lines after the header; absent where etcdctl does not support the format. */
  readonly fields?: readonly string[];
  readonly protobuf: Uint8Array;
}

/** Formats a key range as etcdctl does. All texts are byte strings. */
export function rangeText(key: string, rangeEnd: string): string {
  return rangeEnd === "\0" ? `[${key}, <open ended>` : `[${key}, ${rangeEnd})`;
}

/** Formats a key, range or prefix as `role get` does. */
export function keysText(permission: Pick<Permission, "key" | "rangeEnd">): string {
  const key = byteText(permission.key);
  const end = byteText(permission.rangeEnd);
  if (end === "") return key;
  const isPrefix = key !== "" && end === byteText(prefixEnd(permission.key));
  return `${rangeText(key, end)}${isPrefix ? ` (prefix ${key})` : ""}`;
}

function permissionLine(permission: Permission): string {
  return `\t${keysText(permission)}`;
}

function permissionJson({ type, key, rangeEnd }: Permission): string {
  return object([
    ["permType", number(PERMISSION_TYPES.indexOf(type))],
    ["key", bytes(key)],
    ["range_end", bytes(rangeEnd)],
  ]);
}

/**
 * Prints Auth responses in the format of `--write-out`. String arguments are byte strings.
 * Methods throw ToolError (exit code 4) for a format that etcdctl does not support either.
 */
export class AuthPrinter {
  readonly #invocation: Invocation;

  constructor(invocation: Invocation) {
    this.#invocation = invocation;
  }

  /** Prints the result of a change; `message` is its simple format. */
  changed(result: AuthResult, message: string): void {
    const protobuf = encodeResult.authChange(result);
    this.#print(result, { simple: [message], json: [], fields: [], protobuf });
  }

  status(result: AuthStatusResult): void {
    const { enabled, authRevision } = result;
    this.#print(result, {
      simple: [`Authentication Status: ${enabled}`, `AuthRevision: ${authRevision}`],
      json: [
        ["enabled", bool(enabled)],
        ["authRevision", number(authRevision)],
      ],
      protobuf: encodeResult.authStatus(result),
    });
  }

  user(name: string, result: RolesResult): void {
    this.#print(result, {
      simple: [`User: ${name}`, toByteString(["Roles:", ...result.roles].join(" "))],
      json: [["roles", list(result.roles.map(quoted))]],
      protobuf: encodeResult.roles(result),
    });
  }

  users(result: UsersResult): void {
    this.#print(result, {
      simple: result.users.map(toByteString),
      json: [["users", list(result.users.map(quoted))]],
      protobuf: encodeResult.users(result),
    });
  }

  role(name: string, result: PermissionsResult): void {
    const { permissions } = result;
    const read = permissions.filter(({ type }) => type !== "write").map(permissionLine);
    const write = permissions.filter(({ type }) => type !== "read").map(permissionLine);
    this.#print(result, {
      simple: [`Role ${name}`, "KV Read:", ...read, "KV Write:", ...write],
      json: [["perm", list(permissions.map(permissionJson))]],
      fields: permissions.flatMap(({ type, key, rangeEnd }) => [
        // etcdctl prints two spaces here.
        `"PermType" :  ${type.toUpperCase()}`,
        `"Key" : ${goQuote(byteText(key))}`,
        `"RangeEnd" : ${goQuote(byteText(rangeEnd))}`,
      ]),
      protobuf: encodeResult.permissions(result),
    });
  }

  roles(result: RolesResult): void {
    const names = result.roles.map(toByteString);
    this.#print(result, {
      simple: names,
      json: [["roles", list(result.roles.map(quoted))]],
      fields: [['"Roles" :', ...names.map(goQuote)].join(" ")],
      protobuf: encodeResult.roles(result),
    });
  }

  #print(result: AuthResult, { simple, json, fields, protobuf }: Formats): void {
    const { flags, io } = this.#invocation;
    const format = flags.text("write-out");
    const printLine = (line: string): void => io.out(`${line}\n`);
    if (format === "simple") simple.forEach(printLine);
    else if (format === "json") printLine(object([["header", header(result.header)], ...json]));
    else if (format === "protobuf") io.out(byteText(protobuf));
    else if (format === "fields" && fields !== undefined) {
      new FieldsPrinter(io, { hex: flags.flag("hex"), valueOnly: false }).header(result.header);
      fields.forEach(printLine);
    } else unsupported(format);
  }
}
