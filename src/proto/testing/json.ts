/** The JSON mapping for whole texts and decoded messages. */
import { inOneGo } from "../../base/sliced.ts";
import * as authpb from "../gen/authpb.ts";
import { messageDescriptors } from "../gen/descriptors.ts";
import * as etcdserverpb from "../gen/etcdserverpb.ts";
import * as health from "../gen/grpc-health-v1.ts";
import * as mvccpb from "../gen/mvccpb.ts";
import * as skeinpb from "../gen/skeinpb.ts";
import * as v3electionpb from "../gen/v3electionpb.ts";
import * as v3lockpb from "../gen/v3lockpb.ts";
import { fromJson } from "../json/from-json.ts";
import { JsonError } from "../json/parse.ts";
import { JsonScanner } from "../json/scanner.ts";
import { toJson } from "../json/to-json.ts";

const PACKAGES = { authpb, etcdserverpb, grpc: health, mvccpb, skeinpb, v3electionpb, v3lockpb };

function generated(fullName: string, pattern: string): (...values: unknown[]) => unknown {
  const [pkg, ...rest] = fullName.replace(".health.v1", "").split(".");
  return Reflect.get(PACKAGES[pkg as keyof typeof PACKAGES], pattern.replace("*", rest.join("")));
}

/** Encodes a message as protobuf. */
export function encode(fullName: string, message: unknown): Uint8Array {
  return generated(fullName, "encode*ToBytes")(message) as Uint8Array;
}

/** Encodes a message as JSON. */
export function print(fullName: string, message: unknown): string {
  const bytes = encode(fullName, message);
  return toJson(messageDescriptors[fullName]!, bytes, 0, bytes.length);
}

/** Decodes the first JSON value of `text`. @throws JsonError */
export function parse(fullName: string, text: string): object {
  const json = Buffer.from(`${text} `);
  const end = new JsonScanner().scan(json, 0, json.length);
  if (end < 0) throw new JsonError("unexpected EOF");
  const bytes = inOneGo(fromJson(messageDescriptors[fullName]!, json.toString("latin1", 0, end)));
  return generated(fullName, "decode*")(bytes, 0, bytes.length) as object;
}
