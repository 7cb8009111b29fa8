/** Calls to the JSON gateway of the member that served the page, and the user's login. */
import { signal } from "@preact/signals";

/** The gRPC codes that the console tells apart. `network` means that no response arrived. */
export const Code = { network: -1, deadline: 4, denied: 7, range: 11, unavailable: 14 } as const;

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

interface Login {
  readonly user: string;
  readonly token: string;
}

/** Longer than the member's own request timeout, whose error says more. */
const TIMEOUT_MS = 20_000;
const STORAGE_KEY = "skein.login";
/** The member refuses these before it does anything, so the call can be repeated. */
const LOGIN_ERRORS = /user name is empty|invalid auth token|revision of auth store is old/;

/** Kept in `sessionStorage`, which no other origin can read and which ends with the tab. */
export const login = signal(
  JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "null") as Login | null,
);
export const needsLogin = signal(false);
/** The newest revision that the member has reported. */
export const revision = signal(0);

/** Only in memory. It renews a token that expired, or that a change of roles made invalid. */
let password: string | null = null;
let renewal: Promise<void> | null = null;

export async function logIn(user: string, secret: string): Promise<void> {
  const request = { name: user, password: secret };
  const response = await post("auth/authenticate", request, AbortSignal.timeout(TIMEOUT_MS), null);
  const { token } = (await response.json()) as { token: string };
  password = secret;
  login.value = { user, token };
  sessionStorage.setItem(STORAGE_KEY, JSON.stringify(login.value));
}

/** Reloads the page, so that nothing the user has read stays in memory. */
export function logOut(): void {
  sessionStorage.removeItem(STORAGE_KEY);
  location.reload();
}

function networkError(): never {
  throw new ApiError(Code.network, "no response");
}

async function post(path: string, request: object, signal: AbortSignal | null, as: Login | null) {
  const body = [request]
    .flat()
    .map((each) => JSON.stringify(each))
    .join("\n");
  const headers = as === null ? {} : { Authorization: as.token };
  // Relative, so that the console also works below a path of a reverse proxy.
  const response = await fetch(`../v3/${path}`, { method: "POST", body, headers, signal }).catch(
    networkError,
  );
  if (response.ok) return response;
  const text = await response.text().catch(networkError);
  if (!text.startsWith("{")) throw new ApiError(Code.unavailable, `${response.status} ${text}`);
  const json = JSON.parse(text) as ApiError & { error?: ApiError };
  throw new ApiError((json.error ?? json).code, (json.error ?? json).message);
}

/** Runs `attempt`. If its token was refused, logs in again and repeats it once. */
export async function withLogin<T>(attempt: (as: Login | null) => Promise<T>): Promise<T> {
  const used = login.peek();
  try {
    return await attempt(used);
  } catch (error) {
    if (!(error instanceof ApiError) || !LOGIN_ERRORS.test(error.message)) throw error;
    if (used === null || password === null) {
      needsLogin.value = true;
      throw error;
    }
    if (login.peek() === used) {
      renewal ??= logIn(used.user, password).finally(() => (renewal = null));
      await renewal.catch((failure: Error) => {
        if (/authentication failed/.test(failure.message)) needsLogin.value = true;
        throw failure;
      });
    }
    return attempt(login.peek());
  }
}

/** A call with one response. A `timeoutMs` of 0 means none. @throws ApiError */
export function call<T>(path: string, request: object = {}, timeoutMs = TIMEOUT_MS) {
  return withLogin(async (as) => {
    const signal = timeoutMs === 0 ? null : AbortSignal.timeout(timeoutMs);
    const response = await post(path, request, signal, as);
    const json = (await response.json().catch(networkError)) as T & { header: Header };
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
  return withLogin(async (as) => {
    const response = await post(path, request, signal, as);
    const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    try {
      for (;;) {
        const { done, value } = await reader.read().catch(networkError);
        if (done) return;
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
