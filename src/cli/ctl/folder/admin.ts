// What the commands share that change the cluster and write a folder next to the admin folder.

import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { fromByteString, toByteString } from "../../../base/text.ts";
import { type Client, EtcdError } from "../../../client/index.ts";
import { toolErrorOf } from "../../../offline/failure.ts";
import { type Authorities, daysOf, readAuthorities } from "../../utl/folder/admin-folder.ts";
import { refusal } from "../../utl/folder/member-address.ts";
import { errorText, type Session, withSession } from "../command/session.ts";
import type { Invocation } from "../io.ts";
import { unsupported } from "../print/printer.ts";

/** The admin folder, and a connection to its cluster. */
export interface Admin {
  readonly dir: string;
  readonly cas: Authorities;
  /** The lifetime of new certificates. */
  readonly days: number;
  readonly session: Session;
  readonly client: Client;
}

/** Runs `work` and prints its result. Its texts are not byte strings. @throws ToolError */
export function withAdmin(
  invocation: Invocation,
  work: (admin: Admin) => Promise<string>,
): Promise<number> {
  const { flags, io } = invocation;
  return withSession(invocation, async (session) => {
    if (flags.text("write-out") !== "simple") unsupported(flags.text("write-out"));
    const dir = fromByteString(flags.text("folder"));
    const client = await session.client();
    try {
      if (dir === "") {
        throw refusal("name the admin folder of skeinutl init with --folder or ETCDCTL_FOLDER");
      }
      const cas = await readAuthorities(dir);
      io.out(toByteString(await work({ dir, cas, days: daysOf(flags), session, client })));
      return Exit.ok;
    } catch (error) {
      if (error instanceof EtcdError) {
        throw new ToolError(Exit.error, errorText(error), { cause: error });
      }
      const { exitCode, message } = toolErrorOf(error);
      throw new ToolError(exitCode, toByteString(message));
    }
  });
}
