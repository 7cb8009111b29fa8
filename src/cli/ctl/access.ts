import { loadCertificates, TlsConfigError } from "../../client/index.ts";
import type { ClientOptions, TlsOptions } from "../../client/index.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet } from "../common/flags.ts";
import { fromByteString, toByteString } from "../../base/text.ts";
import { nameText, passwordText, readPassword } from "../common/credentials.ts";
import type { Io } from "./io.ts";

/** Paths such as those of `<(…)`, which can be read only once. */
const DESCRIPTOR_PATH = /^\/(dev\/stdin$|dev\/fd\/|proc\/self\/fd\/)/;

/**
 * Checks the files in the flags `cert`, `key` and `cacert`, whose names begin with `prefix`;
 * undefined for a connection without TLS. @throws ToolError when a file cannot be used.
 */
export function certificates(flags: FlagSet, prefix = ""): TlsOptions | undefined {
  for (const name of ["cert", "key", "cacert"]) {
    if (flags.text(prefix + name) === "" && flags.changed(prefix + name)) {
      throw new ToolError(Exit.badArgs, `empty string is passed to --${prefix}${name} option`);
    }
  }
  const certPath = flags.text(`${prefix}cert`);
  const keyPath = flags.text(`${prefix}key`);
  if ((certPath === "") !== (keyPath === "")) {
    const given = `[key: ${keyPath}, cert: ${certPath}]`;
    throw new ToolError(Exit.badArgs, `KeyFile and CertFile must both be present${given}`);
  }
  const caPath = flags.text(`${prefix}cacert`);
  const skip = prefix === "" && flags.flag("insecure-skip-tls-verify");
  const isPlainAllowed = flags.flag(`${prefix}insecure-transport`);
  // If DNS is not trusted, certificates must be valid for the domain, not the returned hosts.
  const isStrict = prefix === "" && !flags.flag("insecure-discovery");
  const serverName = isStrict ? fromByteString(flags.text("discovery-srv")) : "";
  const isPlain = certPath === "" && caPath === "" && !skip && serverName === "";
  if (isPlain && isPlainAllowed) return undefined;
  const certFile = fromByteString(certPath);
  const keyFile = fromByteString(keyPath);
  const server = { ...(serverName === "" ? {} : { serverName }), insecureSkipVerify: skip };
  const files = {
    ...(caPath === "" ? {} : { caFile: fromByteString(caPath) }),
    ...(certFile === "" ? {} : { certFile, keyFile }),
  };
  try {
    const { ca, cert, key } = loadCertificates(files);
    // The client would read the files again for each connection.
    if (!Object.values(files).some((path) => DESCRIPTOR_PATH.test(path)))
      return { ...server, ...files };
    return { ...server, ...(ca && { ca }), ...(cert && key && { cert, key }) };
  } catch (error) {
    if (!(error instanceof TlsConfigError)) throw error;
    throw new ToolError(Exit.badArgs, toByteString(error.message));
  }
}

/**
 * The login from the flags `user`, `password` and `password-file`, whose names begin with `prefix`.
 * Asks for the password if it is missing.
 */
export async function identity(
  flags: FlagSet,
  io: Io,
  prefix = "",
): Promise<Pick<ClientOptions, "auth">> {
  const user = flags.text(`${prefix}user`);
  if (user === "") return {};
  const file = flags.text(`${prefix}password-file`);
  if (file !== "") {
    const password = passwordIn(file, `--${prefix}password-file`);
    return { auth: { username: nameText(user), password } };
  }
  let username = user;
  let password = flags.text(`${prefix}password`);
  if (password === "") {
    const colon = user.indexOf(":");
    if (colon >= 0) {
      username = user.slice(0, colon);
      password = user.slice(colon + 1);
    } else {
      password = await io.promptSecret(`${prefix === "" ? "" : "Destination "}Password: `);
    }
  }
  // Like etcd's client, do not log in with an empty password.
  if (password === "") return {};
  return { auth: { username: nameText(username), password: passwordText(password) } };
}

/** Like `readPassword`, but its argument and its error are byte strings. */
function passwordIn(file: string, flag: string): string {
  try {
    return readPassword(fromByteString(file), flag);
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    throw new ToolError(Exit.badArgs, toByteString(error.message));
  }
}
