// What the commands share that etcdctl does not have, and that only Skein members answer.

import { EtcdError } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { toByteString } from "../../../base/text.ts";
import type { Invocation } from "../io.ts";
import { unsupported } from "../print/printer.ts";
import { isUnknownMethod, type Session, withSession } from "./session.ts";

/** What such a command works with. */
export interface ExtensionContext {
  readonly session: Session;
  readonly format: string;
  /** Prints `text` and a newline, or `json` if that format was chosen. */
  readonly print: (text: string, json: object) => void;
}

/**
 * Runs `work` with a session, and returns the exit code.
 * @throws ToolError for an unsupported format, and for an error of the server.
 */
export function withExtension(
  invocation: Invocation,
  work: (context: ExtensionContext) => Promise<void>,
): Promise<number> {
  return withSession(invocation, async (session) => {
    const format = invocation.flags.text("write-out");
    if (!["simple", "table", "json"].includes(format)) unsupported(format);
    const print: ExtensionContext["print"] = (text, json) =>
      invocation.io.out(toByteString(`${format === "json" ? JSON.stringify(json) : text}\n`));
    try {
      await work({ session, format, print });
      return Exit.ok;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      const isEtcd = isUnknownMethod(error);
      const text = isEtcd ? "this command needs an endpoint that runs Skein" : error.message;
      throw new ToolError(Exit.error, toByteString(text));
    }
  });
}
