const BASE = "application/grpc";

/**
 * True for gRPC's content types: `application/grpc`, alone or followed by `+` or `;` and anything
 * else. This is grpc-go's rule; every subtype is decoded as protobuf.
 */
export function isGrpcContentType(value: string): boolean {
  if (!value.startsWith(BASE)) return false;
  if (value.length === BASE.length) return true;
  const next = value.charCodeAt(BASE.length);
  return next === 0x2b || next === 0x3b;
}

/**
 * The content type of the reply: `application/grpc`, with the subtype and parameters of the
 * request.
 */
export function replyContentType(requested: string): string {
  const subtype = requested.slice(BASE.length + 1);
  return subtype === "" ? BASE : `${BASE}+${subtype}`;
}
