import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { nameText, passwordText } from "../../common/credentials.ts";
import { emptyText } from "../../common/empty-arguments.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { toByteString } from "../../../base/text.ts";
import type { Command, Invocation } from "../io.ts";
import { AUTH_GROUP, requireArgs, withAuth } from "./auth.ts";

const INTERACTIVE: FlagSpec = {
  name: "interactive",
  type: "bool",
  fallback: "true",
  usage: "prompt for the password; if false, read one line from standard input",
};

/** A UTF-8 byte order mark and a line ending, in a byte string. Neither is part of a password. */
const LINE_FRAME = /^\xef\xbb\xbf|\r?\n$/gu;

function userName(invocation: Invocation, command: string): string {
  requireArgs(invocation, 1, `user ${command} command requires user name as its argument`);
  return invocation.args[0]!;
}

function userAndRole(invocation: Invocation, command: string): readonly [string, string] {
  requireArgs(invocation, 2, `user ${command} requires user name and role name as its argument`);
  return invocation.args as readonly [string, string];
}

/** etcdctl sets an empty password, which anybody can guess. @throws ToolError */
function newPassword(bytes: string): string {
  if (bytes !== "") return passwordText(bytes);
  const remedy = "For a user who logs in by certificate, use user add --no-password";
  throw new ToolError(Exit.badArgs, `${emptyText("the password")}. ${remedy}`);
}

async function readPassword({ flags, io }: Invocation, name: string): Promise<string> {
  if (!flags.flag("interactive")) {
    const line = (await io.readLine(true)) ?? (await io.readAll());
    const password = newPassword(line.replace(LINE_FRAME, ""));
    if (!/^\p{White_Space}|\p{White_Space}$/u.test(password)) return password;
    // etcdctl drops these spaces, so a script may or may not log in with them.
    const remedy = "Remove it, or type the password at the prompt";
    throw new ToolError(Exit.badArgs, `the password begins or ends with a space. ${remedy}`);
  }
  const user = nameText(name);
  const password = await io.promptSecret(`Password of ${user}: `);
  if (password === "") throw new ToolError(Exit.badArgs, "empty password");
  const repeated = await io.promptSecret(`Type password of ${user} again for confirmation: `);
  if (repeated !== password) throw new ToolError(Exit.badArgs, "given passwords are different");
  return passwordText(password);
}

/** The name (a byte string) and password for `user add`, in etcdctl's order of precedence. */
async function newUser(invocation: Invocation): Promise<[name: string, password: string | null]> {
  const given = userName(invocation, "add");
  const fromFlag = invocation.flags.text("new-user-password");
  if (invocation.flags.flag("no-password")) {
    if (fromFlag === "") return [given, null];
    throw new ToolError(Exit.badArgs, "give either --no-password or --new-user-password");
  }
  if (fromFlag !== "") return [given, passwordText(fromFlag)];
  const colon = given.indexOf(":");
  if (colon < 0) return [given, await readPassword(invocation, given)];
  if (colon === 0) throw new ToolError(Exit.badArgs, "empty user name is not allowed");
  return [given.slice(0, colon), newPassword(given.slice(colon + 1))];
}

async function runAdd(invocation: Invocation): Promise<number> {
  const [name, password] = await newUser(invocation);
  return withAuth(invocation, async (auth, print) => {
    print.changed(await auth.userAdd(nameText(name), password), `User ${name} created`);
  });
}

function runDelete(invocation: Invocation): Promise<number> {
  const name = userName(invocation, "delete");
  return withAuth(invocation, async (auth, print) => {
    print.changed(await auth.userDelete(nameText(name)), `User ${name} deleted`);
  });
}

function runGet(invocation: Invocation): Promise<number> {
  const name = userName(invocation, "get");
  const { flags, io } = invocation;
  return withAuth(invocation, async (auth, print) => {
    const user = await auth.userGet(nameText(name));
    if (!flags.flag("detail")) return print.user(name, user);
    // etcdctl prints these lines in every format.
    io.out(`User: ${name}\n`);
    for (const role of user.roles) {
      io.out("\n");
      print.role(toByteString(role), await auth.roleGet(role));
    }
  });
}

function runList(invocation: Invocation): Promise<number> {
  requireArgs(invocation, 0, "user list command requires no arguments");
  return withAuth(invocation, async (auth, print) => print.users(await auth.userList()));
}

async function runPasswd(invocation: Invocation): Promise<number> {
  const name = userName(invocation, "passwd");
  const password = await readPassword(invocation, name);
  return withAuth(invocation, async (auth, print) => {
    const result = await auth.userChangePassword(nameText(name), password);
    print.changed(result, "Password updated");
  });
}

function runGrantRole(invocation: Invocation): Promise<number> {
  const [name, role] = userAndRole(invocation, "grant command");
  return withAuth(invocation, async (auth, print) => {
    const result = await auth.userGrantRole(nameText(name), nameText(role));
    print.changed(result, `Role ${role} is granted to user ${name}`);
  });
}

function runRevokeRole(invocation: Invocation): Promise<number> {
  const [name, role] = userAndRole(invocation, "revoke-role");
  return withAuth(invocation, async (auth, print) => {
    const result = await auth.userRevokeRole(nameText(name), nameText(role));
    print.changed(result, `Role ${role} is revoked from user ${name}`);
  });
}

/** The `user` commands. */
export const USER: Command = {
  name: "user",
  summary: "Commands about users",
  group: AUTH_GROUP,
  children: [
    {
      name: "add",
      args: "<user>[:<password>]",
      summary: "Creates a user",
      flags: [
        INTERACTIVE,
        { name: "new-user-password", type: "string", fallback: "", usage: "the user's password" },
        {
          name: "no-password",
          type: "bool",
          fallback: "false",
          usage: "allow login only by client certificate",
        },
      ],
      run: runAdd,
    },
    { name: "delete", args: "<user>", summary: "Removes a user", run: runDelete },
    {
      name: "get",
      args: "<user>",
      summary: "Shows a user's roles",
      flags: [{ name: "detail", type: "bool", fallback: "false", usage: "show permissions too" }],
      run: runGet,
    },
    { name: "grant-role", args: "<user> <role>", summary: "Grants a role", run: runGrantRole },
    { name: "list", summary: "Shows all users", run: runList },
    {
      name: "passwd",
      args: "<user>",
      summary: "Sets a user's password",
      examples: ["skeinctl user passwd ann --user root"],
      flags: [INTERACTIVE],
      run: runPasswd,
    },
    { name: "revoke-role", args: "<user> <role>", summary: "Revokes a role", run: runRevokeRole },
  ],
};
