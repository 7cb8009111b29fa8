import { bareIds, firstId } from "../arguments.ts";
import { DataFileError, type Directive } from "../data-file.ts";
import { type Environment, isWithinNode } from "./environment.ts";

/**
 * Commands that etcd-io/raft's test language lacks. Our oracle implements them on top of the Go
 * library, and provides the expected output.
 */

/** `read-index ID CONTEXT`: the response is a ReadState in a Ready. */
export function readIndex(environment: Environment, directive: Directive): void {
  const context = directive.args[1]?.key ?? "";
  environment.node(firstId(directive)).raw.readIndex(new TextEncoder().encode(context));
}

/** `report-snapshot ID PEER [failed=true]` */
export function reportSnapshot(environment: Environment, directive: Directive): void {
  const [id, peer] = bareIds(directive);
  if (id === undefined || peer === undefined) {
    throw new DataFileError(`line ${directive.line}: on which node about which?`);
  }
  const isDelivered = directive.args.every(({ key }) => key !== "failed");
  environment.node(id).raw.reportSnapshot(peer, isDelivered);
}

/**
 * `restart ID`: crashes the node, which loses everything that is not durable, and starts it again.
 */
export function restart(environment: Environment, directive: Directive): void {
  const id = firstId(directive);
  environment.messages = environment.messages.filter(
    (message) => message.to !== id || !isWithinNode(message),
  );
  environment.node(id).restart();
}
