// Keeps secrets out of logs and error messages.

/** What is shown in place of a secret. */
export const REDACTED = "<redacted>";
/** A command may contain a credential, and the name of a user may be followed by its password. */
const SECRET_NAME = /PASS|PWD|SECRET|CREDENTIAL|COMMAND|CMD|KEY|TOKEN|USER|HEADERS/;
/** Settings that only sound secret, and whose values etcd logs too. */
const PUBLIC_NAME = /_FILE$|_TTL$|_CLUSTER_TOKEN$|_PER_USER$/;
/** A password that is not escaped may contain an `@`, or a `/` that does not follow a port. */
const URL_USER = /:\/\/(?:[^\t-\r "/]{1,512}|[^\t-\r "/:[]{0,512}:(?!\d*[/,])[^\t-\r "]{1,512})@/g;

/** The value of an environment variable, known or misspelt, as a log may show it. */
export function redactVariable(name: string, value: string): string {
  const upper = name.toUpperCase();
  const isSecret = SECRET_NAME.test(upper) && !PUBLIC_NAME.test(upper);
  return isSecret || value.includes("PRIVATE KEY") ? REDACTED : redactUrls(value);
}

/** `text` without the users and passwords of its URLs. JSON stays valid. */
export function redactUrls(text: string): string {
  return text.includes("@") ? text.replace(URL_USER, `://${REDACTED}@`) : text;
}

/**
 * Why the comma-separated endpoints in `list` are refused; null if none has a login. Check the
 * whole list before its elements, because a password may contain a comma.
 */
export function loginProblem(name: string, list: string): string | null {
  const hasLogin = list.split(",").some((each) => each.includes("@") && !/^ *unixs?:/.test(each));
  return hasLogin ? `${name} must not contain a user or a password` : null;
}
