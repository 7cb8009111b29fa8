// The connection to a second cluster, for `make-mirror` and `diff`.
import { Client, type ClientOptions } from "../../client/index.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSpec } from "../common/flags.ts";
import { fromByteString, toByteString } from "../../base/text.ts";
import { certificates, identity } from "./access.ts";
import type { Invocation } from "./io.ts";

/** Certificates and login for the destination. Those of the source are never sent to it. */
export const DESTINATION_FLAGS: readonly FlagSpec[] = [
  { name: "dest-cert", type: "string", fallback: "", usage: "--cert for the destination" },
  { name: "dest-key", type: "string", fallback: "", usage: "--key for the destination" },
  { name: "dest-cacert", type: "string", fallback: "", usage: "--cacert for the destination" },
  {
    name: "dest-insecure-transport",
    type: "bool",
    fallback: "true",
    usage: "allow a plain text connection to the destination",
  },
  { name: "dest-user", type: "string", fallback: "", usage: "--user for the destination" },
  { name: "dest-password", type: "string", fallback: "", usage: "--password for the destination" },
  {
    name: "dest-password-file",
    type: "string",
    fallback: "",
    usage: "--password-file for the destination",
  },
];

/** A client that the caller must close. @throws ToolError for bad endpoints or certificates. */
export async function destinationClient(
  { flags, io }: Invocation,
  endpoints: readonly string[],
  limits: Pick<ClientOptions, "timeoutMs" | "maxReceiveBytes">,
): Promise<Client> {
  const tls = certificates(flags, "dest-");
  const options = {
    ...(await identity(flags, io, "dest-")),
    ...(tls === undefined ? {} : { tls }),
  };
  try {
    return new Client({ ...options, ...limits, endpoints: endpoints.map(fromByteString) });
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw new ToolError(Exit.badArgs, toByteString(error.message));
  }
}
