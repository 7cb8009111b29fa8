// Who may use `skeinctl console`. The secret is in the path and not in a cookie, because a browser
// sends cookies to every port of a host, and so to the servers of other local users.

import { randomBytes, timingSafeEqual } from "node:crypto";
import { hostName, isHostName } from "../../base/address.ts";
import type { HttpHandler, HttpRequest } from "../../platform/http.ts";
import { errorReply } from "../../wire/http1/reply.ts";

/** 128 bits cannot be guessed. */
const SECRET_BYTES = 16;
const REFUSAL = "Open the address that skeinctl console has printed. It changes on every run.";

/** True for another page, also on this machine, and for a host name that DNS could rebind. */
function isForeign({ host, headers }: HttpRequest): boolean {
  const name = hostName(host);
  if (isHostName(name) && name !== "localhost") return true;
  return headers.has("origin") && headers.get("origin") !== `http://${host}`;
}

/**
 * Puts `inner` below a new secret `path`, such as `/3f9c…`. It sees targets without that path. All
 * other requests get a 403 before their body is read.
 */
export function behindSecretPath(inner: HttpHandler): { path: string; handler: HttpHandler } {
  const path = `/${randomBytes(SECRET_BYTES).toString("hex")}`;
  const expected = Buffer.from(`${path}/`);
  const handler: HttpHandler = (request, response) => {
    const given = Buffer.from(request.target.slice(0, expected.length));
    const hasSecret = given.length === expected.length && timingSafeEqual(given, expected);
    if (hasSecret && !isForeign(request)) {
      return inner({ ...request, target: request.target.slice(path.length) }, response);
    }
    response.send(errorReply(403, REFUSAL));
    return null;
  };
  return { path, handler };
}
