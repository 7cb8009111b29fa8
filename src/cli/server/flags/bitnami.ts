// Bitnami's image configures etcd with scripts, which our image does not have. Someone who changes
// only the image's name must not get an empty or open cluster in place of the old one.

import { authDisabledError } from "../../../replica/start-error.ts";
import type { Environment } from "./environment.ts";

/** Where those scripts keep the data. */
export const BITNAMI_DATA_DIR = "/bitnami/etcd/data";
/** Those scripts copy `ETCD_CFG_X`, and the contents of the file in `ETCD_X_FILE`, to a setting. */
const TLS_VARIABLE =
  /^ETCD_CFG_.*(CERT|KEY_FILE|CA_FILE|CRL|TLS)|^ETCD_((CERT|KEY|TRUSTED_CA)_FILE|CLIENT_CERT_AUTH|(PEER_)?AUTO_TLS)_FILE$/u;
const YES = /^(1|yes|true)$/iu;

/**
 * No variables where those scripts do run. They use some for their own client, and start a member
 * without a login in order to create one.
 */
export function unreadVariables(env: Environment): Environment {
  return env["BITNAMI_ROOT_DIR"] === undefined ? env : {};
}

/** The variable with which Bitnami's image would serve only clients that log in, if one is set. */
export function authVariableOf(given: Environment): string | undefined {
  const env = unreadVariables(given);
  const password = ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"].find((name) => env[name]);
  const allowsNone = YES.test(env["ALLOW_NONE_AUTHENTICATION"] || "yes");
  return password ?? (allowsNone ? undefined : "ALLOW_NONE_AUTHENTICATION");
}

/** Why the member must not start; null if it may. */
export function bitnamiRefusal(
  given: Environment,
  { isNewCluster, missesBitnamiData }: { isNewCluster: boolean; missesBitnamiData: boolean },
): string | null {
  if (missesBitnamiData) {
    return (
      `${BITNAMI_DATA_DIR} has etcd's data, but no data directory is named, so this member would ` +
      `start empty. To use that data, set ETCD_DATA_DIR=${BITNAMI_DATA_DIR}, and the listen and ` +
      "advertise URLs. To start without it, name another directory"
    );
  }
  const env = unreadVariables(given);
  const unread = "is read only by the scripts of Bitnami's image";
  const isOn = (name: string): boolean => (env[name] || "false") !== "false";
  const tls = Object.keys(env).find((name) => TLS_VARIABLE.test(name) && isOn(name));
  if (tls !== undefined) return `${tls} ${unread}. Use etcd's own variable, such as ETCD_CERT_FILE`;
  if (!isNewCluster) return null;
  if (YES.test(env["ETCD_START_FROM_SNAPSHOT"] ?? "")) {
    return `ETCD_START_FROM_SNAPSHOT ${unread}. Run skeinutl snapshot restore first`;
  }
  const variable = authVariableOf(given);
  if (variable === undefined) return null;
  const { message, remedy } = authDisabledError(variable);
  return `${message}. ${remedy}`;
}
