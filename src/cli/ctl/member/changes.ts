import { byteText, fromByteString, toByteString } from "../../../base/text.ts";
import { encodeResult, EtcdError } from "../../../client/index.ts";
import type { Client, MemberAddResult, MemberListResult } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { parseUrl } from "../../../base/address.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import type { Command, Invocation } from "../io.ts";
import { memberAnswer } from "../print/json.ts";
import { unsupported } from "../print/printer.ts";
import { errorText, isUnknownMethod, withSession } from "../command/session.ts";
import { resolveMember } from "./names.ts";

const PEER_URLS: FlagSpec = {
  name: "peer-urls",
  type: "string",
  fallback: "",
  usage: "comma-separated peer URLs of the member",
};

/** An id in hex, padded with spaces to 16 characters as etcdctl prints it. */
function paddedId(id: bigint): string {
  return id.toString(16).padStart(16);
}

/** Makes one change of membership, and prints the response. */
function change<Result extends MemberListResult>(
  invocation: Invocation,
  request: (client: Client, timeoutMs: number) => Promise<Result>,
  sentence: (result: Result) => string,
): Promise<number> {
  const { flags, io } = invocation;
  return withSession(invocation, async ({ timeoutMs, client }) => {
    try {
      const result = await request(await client(), timeoutMs);
      const format = flags.text("write-out");
      if (format === "simple") io.out(sentence(result));
      else if (format === "json") io.out(`${memberAnswer(result, flags.flag("hex"))}\n`);
      else if (format === "protobuf") io.out(byteText(encoded(result)));
      else unsupported(format);
    } catch (error) {
      if (error instanceof ToolError) throw error;
      throw new ToolError(Exit.error, errorText(error), { cause: error });
    }
    return Exit.ok;
  });
}

/** The responses to all changes except for `add` have the form of a list. */
function encoded(result: MemberListResult | MemberAddResult): Uint8Array {
  return "member" in result ? encodeResult.memberAdd(result) : encodeResult.memberList(result);
}

function memberArg({ args }: Invocation): string {
  const [given] = args;
  if (given === undefined || args.length !== 1) {
    throw new ToolError(Exit.badArgs, "member ID is not provided");
  }
  return given;
}

function peerUrlsOf({ flags }: Invocation): readonly string[] {
  const given = fromByteString(flags.text("peer-urls"));
  if (given !== "") return given.split(",");
  throw new ToolError(Exit.badArgs, "member peer urls not provided");
}

/** Checks URLs with the texts of etcd's client. @throws ToolError. */
function checked(urls: readonly string[]): readonly string[] {
  for (const url of urls) {
    const parsed = parseUrl(url);
    if ("error" in parsed) throw new ToolError(Exit.error, toByteString(parsed.error));
  }
  return urls;
}

function runAdd(invocation: Invocation): Promise<number> {
  const { args, flags } = invocation;
  const [name] = args;
  if (name === undefined) throw new ToolError(Exit.badArgs, "member name not provided");
  if (args.length > 1) {
    const urls = args.filter((arg) => arg.startsWith("http"));
    const hint = urls.map((url) => `, did you mean --peer-urls=${url}`).join("");
    throw new ToolError(Exit.badArgs, `too many arguments${hint}`);
  }
  const peerUrls = peerUrlsOf(invocation);
  const isLearner = flags.flag("learner");
  return change(
    invocation,
    (client, timeoutMs) => client.cluster.memberAdd(checked(peerUrls), { isLearner, timeoutMs }),
    ({ header, member, members }) => {
      const how = isLearner ? "added as learner to" : "added to";
      const cluster = members.flatMap(({ id, name: known, peerURLs }) =>
        peerURLs.map(
          (url) => `${id === member.id ? name : toByteString(known)}=${toByteString(url)}`,
        ),
      );
      return [
        `Member ${paddedId(member.id)} ${how} cluster ${paddedId(header.clusterId)}`,
        "",
        `ETCD_NAME=${goQuote(name)}`,
        `ETCD_INITIAL_CLUSTER="${cluster.join(",")}"`,
        `ETCD_INITIAL_ADVERTISE_PEER_URLS="${toByteString(peerUrls.join(","))}"`,
        'ETCD_INITIAL_CLUSTER_STATE="existing"',
        "",
      ].join("\n");
    },
  );
}

function runOn(
  invocation: Invocation,
  done: string,
  request: (client: Client, id: bigint, timeoutMs: number) => Promise<MemberListResult>,
): Promise<number> {
  const given = memberArg(invocation);
  let id = 0n;
  return change(
    invocation,
    async (client, timeoutMs) => {
      id = await resolveMember(client, given, timeoutMs);
      return request(client, id, timeoutMs);
    },
    ({ header }) => `Member ${paddedId(id)} ${done} cluster ${paddedId(header.clusterId)}\n`,
  );
}

function runUpdate(invocation: Invocation): Promise<number> {
  memberArg(invocation);
  const urls = checked(peerUrlsOf(invocation));
  return runOn(invocation, "updated in", ({ cluster }, id, timeoutMs) =>
    cluster.memberUpdate(id, urls, { timeoutMs }),
  );
}

/** The command `member add`. */
export const MEMBER_ADD: Command = {
  name: "add",
  args: "<name>",
  summary: "Adds a member, to be started afterwards",
  examples: ["skeinctl member add d --peer-urls https://10.0.0.4:2380 --learner"],
  flags: [
    PEER_URLS,
    { name: "learner", type: "bool", fallback: "false", usage: "add it as a non-voting learner" },
  ],
  run: runAdd,
};

/** The command `member demote`. */
export const MEMBER_DEMOTE: Command = {
  name: "demote",
  args: "<member name or id>",
  summary: "Makes a voter a learner; needs the feature member-demotion",
  isExtension: true,
  run: (invocation) =>
    runOn(invocation, "demoted in", ({ cluster }, id, timeoutMs) =>
      cluster.memberDemote(id, { timeoutMs }).catch((error: unknown) => {
        if (!(error instanceof EtcdError)) throw error;
        if (!isUnknownMethod(error)) {
          throw new ToolError(Exit.error, toByteString(error.message));
        }
        throw new ToolError(
          Exit.error,
          "this command needs a cluster in which all members run Skein",
        );
      }),
    ),
};

/** The command `member promote`. */
export const MEMBER_PROMOTE: Command = {
  name: "promote",
  args: "<member name or id>",
  summary: "Makes a learner a voter",
  run: (invocation) =>
    runOn(invocation, "promoted in", ({ cluster }, id, timeoutMs) =>
      cluster.memberPromote(id, { timeoutMs }),
    ),
};

/** The command `member remove`. */
export const MEMBER_REMOVE: Command = {
  name: "remove",
  args: "<member name or id>",
  summary: "Removes a member permanently",
  run: (invocation) =>
    runOn(invocation, "removed from", ({ cluster }, id, timeoutMs) =>
      cluster.memberRemove(id, { timeoutMs }),
    ),
};

/** The command `member update`. */
export const MEMBER_UPDATE: Command = {
  name: "update",
  args: "<member name or id>",
  summary: "Changes a member's peer URLs",
  flags: [PEER_URLS],
  run: runUpdate,
};
