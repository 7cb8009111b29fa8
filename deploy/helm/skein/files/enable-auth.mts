/**
 * Enables authentication in a running cluster, when the rollout reaches the first pod. A pod that
 * knows that this cannot succeed does not serve an open store.
 */
import { postWarning } from "./api.mts";
import { clientUrl, log, POD, pods, readyAmong, retry } from "./pod.mts";
import { Accounts, passwordProblem, requireUsablePasswords, USERS } from "./users.mts";

const OPEN = "the store is open: every client that connects can read and write all keys";
/** Kubernetes deletes an event after an hour, so a lasting warning is repeated. */
const WARNING_INTERVAL_MS = 20 * 60_000;

/**
 * The variables that make the server refuse a store without authentication, if root's password
 * cannot be set. A store that has authentication already is served.
 */
export function openStoreRefusal(): NodeJS.ProcessEnv {
  const problem = passwordProblem("root", process.env["ROOT_PASSWORD"]);
  if (problem === undefined) return {};
  log(`${problem}. Until then, this pod will not serve a store without authentication`);
  return { ALLOW_NONE_AUTHENTICATION: "no" };
}

/** A rolling update ends with the first pod, so all pods have root's password by then. */
export async function applyUsers(): Promise<void> {
  const users = USERS;
  if (users === null || POD !== pods()[0]) return;
  const accounts = new Accounts(clientUrl(POD));
  let warnedMs = -Infinity;
  const explain = async (cause: Error): Promise<never> => {
    if (await accounts.isEnabled()) throw cause;
    const message = `${OPEN}; ${cause.message}`;
    if (performance.now() - warnedMs > WARNING_INTERVAL_MS) {
      warnedMs = performance.now();
      await postWarning("StoreIsOpen", message).catch((error: Error) => log(error.message));
    }
    throw new Error(message, { cause });
  };
  await retry(async () => {
    await accounts.enable().catch(explain);
    await accounts.apply(users);
  });
}

/** Pods that are not ready serve nobody, and must not hold up an upgrade that repairs them. */
async function isOpen(): Promise<boolean> {
  const [via] = await readyAmong(pods());
  return via !== undefined && !(await new Accounts(clientUrl(via)).isEnabled());
}

/**
 * Waits until no ready pod serves without a login, and the users have the permissions of the
 * values. @throws Error if waiting cannot help.
 */
export async function awaitAuth(): Promise<void> {
  const problem = passwordProblem("root", process.env["ROOT_PASSWORD"]);
  if (problem !== undefined && (await retry(isOpen))) throw new Error(`${OPEN}; ${problem}`);
  if (problem !== undefined) throw new Error(problem);
  requireUsablePasswords(USERS ?? []);
  const remedy = `${pods()[0]} applies the values at its start; see its log`;
  await retry(async () => {
    if (await isOpen()) throw new Error(`${OPEN}; see the log of ${pods()[0]}`);
    const [via] = await readyAmong(pods());
    if (via === undefined) return;
    await new Accounts(clientUrl(via)).requireApplied(USERS ?? []).catch((cause: Error) => {
      throw new Error(`${cause.message}; ${remedy}`, { cause });
    });
  });
}
