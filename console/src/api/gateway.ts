/** Calls to the JSON gateway of the member or the skeinctl that served the page, and the login. */
import { computed, signal } from "@preact/signals";
import { isErrorNamed } from "../../../src/wire/grpc/error-names.ts";
import {
  FROM_CONSOLE,
  REPEATED_REQUEST,
  REQUEST_ID_HEADER,
} from "../../../src/wire/grpc/metadata.ts";
import { mayLeave, startOver } from "../lib/route.ts";
import { isSkeinctl, type Server, server } from "./server.ts";

/** The gRPC codes that the console tells apart. `network` means that no response arrived. */
export const Code = {
  network: -1,
  deadline: 4,
  denied: 7,
  precondition: 9,
  range: 11,
  unimplemented: 12,
  unavailable: 14,
} as const;

export class ApiError extends Error {
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

export interface Header {
  readonly cluster_id: string;
  readonly member_id: string;
  readonly revision?: string;
}

type RequestHeaders = Readonly<Record<string, string>>;

interface Login {
  readonly user: string;
  readonly token: string;
}

/** Longer than the member's own request timeout, whose error says more. */
const TIMEOUT_MS = 20_000;
const STORAGE_KEY = "skein.login";
/** The member refuses these before it does anything, so the call can be repeated. */
const LOGIN_ERRORS = ["UserEmpty", "InvalidAuthToken", "AuthOldRevision"] as const;

/** Kept in `sessionStorage`, which no other origin can read and which ends with the tab. */
export const login = signal(
  JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "null") as Login | null,
);
/** The user that the calls act as while authentication is enabled. */
export const currentUser = computed(() => login.value?.user ?? server.value?.user);
export const needsLogin = signal(false);
/** The newest revision that the member has reported. */
export const revision = signal(0);

/** Only in memory. It renews a token that expired, or that a change of roles made invalid. */
let password: string | null = null;
let renewal: Promise<void> | null = null;
/** Whether the member has answered a call for data. Without a login, authentication was off. */
let hasRead = false;

/**
 * The only way to another user. It loads the page again, so that no cache, draft, watch or late
 * answer of the previous user remains.
 */
function changeUser(next: Login | null): void {
  if (next === null) sessionStorage.removeItem(STORAGE_KEY);
  else sessionStorage.setItem(STORAGE_KEY, JSON.stringify(next));
  startOver();
}

export async function logIn(user: string, secret: string): Promise<void> {
  const request = { name: user, password: secret };
  const authenticate = (headers: RequestHeaders) =>
    post("auth/authenticate", request, AbortSignal.timeout(TIMEOUT_MS), headers);
  // The first call waits for an election. The second makes a member without a leader say so.
  const response = await authenticate({}).catch((error: Error) => {
    if (!isTimeout(error)) throw error;
    return authenticate({ "Grpc-Metadata-Hasleader": "true" });
  });
  const { token } = (await response.json()) as { token: string };
  const previous = currentUser.peek();
  if (previous === undefined ? hasRead : previous !== user) return changeUser({ user, token });
  password = secret;
  login.value = { user, token };
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify(login.value));
  needsLogin.value = false;
}

export function logOut(): void {
  if (mayLeave()) changeUser(null);
}

function networkError(): never {
  throw new ApiError(Code.network, "no response");
}

function post(path: string, request: object, signal: AbortSignal | null, headers: RequestHeaders) {
  const body = [request]
    .flat()
    .map((each) => JSON.stringify(each))
    .join("\n");
  const id = crypto.getRandomValues(new BigUint64Array(1))[0]!.toString();
  const marked = { ...headers, [`Grpc-Metadata-${FROM_CONSOLE}`]: "1", [REQUEST_ID_HEADER]: id };
  return fetchOk(`../v3/${path}`, { method: "POST", body, headers: marked, signal });
}

/** Calls one of the console's own routes, which need no login. @throws ApiError */
export async function consoleRoute<T>(
  name: string,
  method = "GET",
  body: string | null = null,
): Promise<T> {
  const token = login.peek()?.token;
  const headers: RequestHeaders = token === undefined ? {} : { Authorization: token };
  const response = await fetchOk(name, {
    method,
    body,
    headers,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  return (await response.json().catch(networkError)) as T;
}

/**
 * Once skeinctl has ended, any local user can take its port. That server must get no token or
 * password, and must not make the page reload or load a script. It cannot know `instance`, which
 * the page never sends.
 */
export async function requireSameServer(): Promise<void> {
  const instance = server.peek()?.instance;
  if (instance === undefined) return;
  const init = { signal: AbortSignal.timeout(TIMEOUT_MS), cache: "no-store" } as const;
  const ask = async () => (await (await fetch("server", init)).json()) as Server | null;
  // A reload aborts the first call. Then the second succeeds, or the page ends before its timer.
  const askAgain = () => new Promise((resolve) => setTimeout(resolve)).then(ask);
  const now = await ask()
    .catch(askAgain)
    .catch(() => null);
  if (now?.instance === instance) return;
  // A reload would run that server's script.
  sessionStorage.removeItem(STORAGE_KEY);
  networkError();
}

/** `url` is relative, so that the console works below a secret path, or that of a reverse proxy. */
async function fetchOk(url: string, init: RequestInit): Promise<Response> {
  await requireSameServer();
  const response = await fetch(url, init).catch(networkError);
  if (response.ok) return response;
  const text = await response.text().catch(networkError);
  if (!text.startsWith("{")) throw new ApiError(Code.unavailable, `${response.status} ${text}`);
  const json = JSON.parse(text) as ApiError & { error?: ApiError };
  const { code, message } = json.error ?? json;
  // The answer to the first copy is lost.
  if (message === REPEATED_REQUEST) networkError();
  throw new ApiError(code, message);
}

/** Gets a new token for the page's own login, or else for that of skeinctl. */
async function renew(): Promise<void> {
  const user = login.peek()?.user;
  if (user === undefined) await consoleRoute("login", "POST");
  else await logIn(user, password!);
}

/** Runs `attempt`. If its token was refused, logs in again and repeats it once. */
async function withLogin<T>(
  attempt: (headers: RequestHeaders) => Promise<T>,
  isRepeated = false,
): Promise<T> {
  const used = login.peek();
  try {
    return await attempt(used === null ? {} : { Authorization: used.token });
  } catch (error) {
    if (!(error instanceof ApiError) || !isErrorNamed(error, ...LOGIN_ERRORS)) throw error;
    // Another change of users or roles has overlapped with the second attempt.
    if (isRepeated && (used !== null || isErrorNamed(error, "AuthOldRevision"))) throw error;
    if (isRepeated || (used === null ? !isSkeinctl.peek() : password === null)) {
      needsLogin.value = true;
      throw error;
    }
    if (login.peek() === used) {
      renewal ??= renew().finally(() => (renewal = null));
      await renewal.catch((failure: Error) => {
        if (isErrorNamed(failure, "AuthFailed")) needsLogin.value = true;
        throw failure;
      });
    }
    return withLogin(attempt, true);
  }
}

/**
 * A call with one response. A `timeoutMs` of 0 means none. `endpoint` is one of the route
 * `endpoints`, for a status, a hash or a transfer of leadership. @throws ApiError
 */
export function call<T>(
  path: string,
  request: object = {},
  timeoutMs = TIMEOUT_MS,
  endpoint?: string,
) {
  const choice = endpoint === undefined ? {} : { "Grpc-Metadata-Endpoint": endpoint };
  return withLogin(async (headers) => {
    const signal = timeoutMs === 0 ? null : AbortSignal.timeout(timeoutMs);
    const response = await post(path, request, signal, { ...headers, ...choice });
    const json = (await response.json().catch(networkError)) as T & { header: Header };
    // Some releases of etcd tell their status to anyone.
    hasRead ||= path !== "maintenance/status";
    // Another member may be ahead of the one that serves the reads.
    if (endpoint !== undefined) return json;
    revision.value = Math.max(revision.peek(), Number(json.header?.revision ?? 0));
    return json;
  });
}

/** A call with a stream of responses, for one request or several. @throws ApiError */
export function stream<T>(
  path: string,
  request: object,
  signal: AbortSignal,
  onMessage: (message: T) => void,
): Promise<void> {
  return withLogin(async (headers) => {
    const response = await post(path, request, signal, headers);
    hasRead = true;
    const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    try {
      for (;;) {
        const { done, value } = await reader.read().catch(networkError);
        if (done) return rest === "" ? undefined : networkError();
        const lines = value.split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop()!;
        for (const line of lines) {
          const { result, error } = JSON.parse(line) as { result: T; error?: ApiError };
          if (error !== undefined) throw new ApiError(error.code, error.message);
          onMessage(result);
        }
      }
    } finally {
      reader.cancel().catch(() => {});
    }
  });
}

export function hasCode(error: unknown, code: number): boolean {
  return error instanceof ApiError && error.code === code;
}

/** True if the member or skeinctl gave up waiting. */
export function isTimeout(error: Error): boolean {
  return /timed out|deadline/.test(error.message);
}

/** True for the answer of etcd to a call that only Skein has. */
export function needsSkein(error: unknown): boolean {
  return hasCode(error, Code.unimplemented) && /unknown service/.test((error as Error).message);
}

/** A browser opens six HTTP/1.1 connections to a host. The rest stay free for user actions. */
const PARALLEL_CALLS = 3;

/** Like `Promise.all` over `items`, with few calls in flight. */
export async function mapCalls<A, B>(
  items: readonly A[],
  each: (item: A) => Promise<B>,
): Promise<B[]> {
  const results: B[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    for (let at = next++; at < items.length; at = next++) results[at] = await each(items[at]!);
  };
  await Promise.all(Array.from({ length: PARALLEL_CALLS }, work));
  return results;
}
