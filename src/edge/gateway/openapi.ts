/** Generates the gateway's OpenAPI document from the method table and the message descriptors. */
import { messageDescriptors } from "../../proto/gen/descriptors.ts";
import type { FieldDescriptor } from "../../proto/json/descriptor.ts";
import { isClientStreaming, type RpcMethod } from "../../rpc/methods.ts";

type Schemas = Record<string, object>;

const SCALARS = {
  bytes: { type: "string", format: "byte" },
  string: { type: "string" },
  bool: { type: "boolean" },
  int64: { type: "string", format: "int64" },
  uint64: { type: "string", format: "uint64" },
  int32: { type: "integer", format: "int32" },
  uint32: { type: "integer", format: "int64" },
} as const;

/** Returns an OpenAPI 3.0 document for those `methods` that have a gateway path. */
export function openApiDocument(methods: readonly RpcMethod[]): object {
  const schemas: Schemas = { Status: objectOf({ code: SCALARS.int32, message: SCALARS.string }) };
  const paths = methods.flatMap((method) =>
    method.paths.map((path, index) => [path, { post: operation(method, index, schemas) }] as const),
  );
  const description = "The token from /v3/auth/authenticate, if authentication is enabled.";
  const token = { type: "apiKey", in: "header", name: "Authorization", description };
  return {
    openapi: "3.0.3",
    info: { title: "Skein: the etcd v3 API as JSON", version: "3" },
    security: [{}, { token: [] }],
    paths: Object.fromEntries(paths),
    components: { schemas, securitySchemes: { token } },
  };
}

function operation(method: RpcMethod, pathIndex: number, schemas: Schemas): object {
  const service = method.service.split(".").at(-1)!;
  const result = reference(method.response, schemas);
  const error = reference("Status", schemas);
  const input = isClientStreaming(method) ? "Any number of these objects." : "The request.";
  const isUnary = method.kind === "unary";
  return {
    operationId: `${service}_${method.name}${pathIndex === 0 ? "" : pathIndex + 1}`,
    tags: [service],
    requestBody: body(input, reference(method.request, schemas)),
    responses: {
      200: isUnary
        ? body("The response.", result)
        : body("A stream with one object per line.", objectOf({ result, error })),
      default: body("An error.", isUnary ? error : { anyOf: [error, objectOf({ error })] }),
    },
  };
}

function body(description: string, schema: object): object {
  return { description, content: { "application/json": { schema } } };
}

function objectOf(properties: Schemas): object {
  return { type: "object", properties };
}

/** Refers to a message, and adds it and the messages inside it to `schemas`. */
function reference(name: string, schemas: Schemas): object {
  if (schemas[name] === undefined) {
    const properties: Schemas = {};
    // Added before its fields, because transactions are recursive.
    schemas[name] = objectOf(properties);
    for (const field of messageDescriptors[name]!) {
      const items = valueSchema(field, schemas);
      properties[field.name] = field.repeated ? { type: "array", items } : items;
    }
  }
  return { $ref: `#/components/schemas/${name}` };
}

function valueSchema({ kind, message, values }: FieldDescriptor, schemas: Schemas): object {
  if (kind === "message") return reference(message!, schemas);
  return kind === "enum" ? { type: "string", enum: Object.keys(values!) } : SCALARS[kind];
}
