import { encodeMember } from "../../storage/schema/members.ts";
import type { MemberChanges } from "../../service/cluster/member-changes.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { Exchange } from "../../wire/http1/server.ts";
import { errorReply, methodNotAllowed } from "../../wire/http1/reply.ts";

/** The path; the id follows in decimal. */
export const PROMOTE_PATH = "/members/promote/";
const JSON_FIELD: HeadField = ["Content-Type", "application/json"];

/** Serves `/members/promote/ID`: learner promotions forwarded to the leader. */
export function servePromote(exchange: Exchange, changes: MemberChanges): void {
  const { method, target: path } = exchange.request;
  if (method !== "POST") {
    exchange.reply(methodNotAllowed("POST"));
    return;
  }
  const text = path.slice(PROMOTE_PATH.length);
  if (!/^\d{1,20}$/u.test(text)) {
    exchange.reply(errorReply(404, `member ${text} not found in cluster`));
    return;
  }
  changes.promoteForwarded(
    BigInt(text),
    exchange.request.headers.get("authorization"),
    (result) => {
      if (typeof result !== "string") {
        exchange.reply({
          status: 200,
          headers: [JSON_FIELD],
          body: `[${result.map(encodeMember).join(",")}]\n`,
        });
      } else if (result === "memberNotFound") {
        exchange.reply(errorReply(404, "membership: ID not found"));
      } else if (result === "memberNotLearner") {
        exchange.reply(errorReply(412, "membership: can only promote a learner member"));
      } else if (result === "learnerNotReady") {
        exchange.reply(errorReply(412, WIRE_ERRORS.learnerNotReady.message));
      } else
        exchange.reply({
          status: 500,
          headers: [JSON_FIELD],
          body: '{"message":"Internal Server Error"}',
        });
    },
  );
}
