/** Reads the results of users' checks. Many libraries return a failure instead of throwing it. */
import { isSameValue } from "./values.ts";

/** Why `result` is a failure, which may be empty text; null if it is none. */
export function failureOf(result: unknown): string | null {
  if (result === false) return "";
  if (result instanceof Error) return result.message;
  if (typeof result !== "object" || result === null) return null;
  const {
    success,
    ok,
    valid,
    _tag: tag,
    error,
    errors,
    issues,
  } = result as Record<string, unknown>;
  const reasons = [issues, errors].filter(Array.isArray).flat();
  if (reasons.length === 0 && error) reasons.push(error);
  if (reasons.length > 0) return reasons.map(messageOf).join("; ");
  return [success, ok, valid].includes(false) || tag === "Left" || tag === "Failure" ? "" : null;
}

/**
 * `failureOf` for a validator of `input`, which may also return a message or a list of problems.
 * A parser returns its input or a part of it, and that is a success whatever it looks like.
 * An object of unknown shape fails if it holds `false` or text that is not from the input.
 */
export function refusalOf(result: unknown, input: unknown): string | null {
  if (result !== false && isPartOf(input, result)) return null;
  if (typeof result === "string") return result === "" ? null : result;
  if (!Array.isArray(result)) return failureOf(result) ?? unknownFailureOf(result, input);
  const reasons = result.flatMap((each) => refusalOf(each?.message ?? each, input) ?? []);
  return reasons.length > 0 ? reasons.join("; ") : null;
}

function unknownFailureOf(result: unknown, input: unknown): string | null {
  if (Object.prototype.toString.call(result) !== "[object Object]") return null;
  const { success, ok, valid, _tag: tag, value: _, ...rest } = result as Record<string, unknown>;
  if ([success, ok, valid].includes(true) || tag === "Right" || tag === "Success") return null;
  const isParsed = Object.entries(rest).every(
    ([name, each]) =>
      Reflect.get(input as object, name) === each || refusalOf(each, input) === null,
  );
  // Its other texts may be parsed secrets.
  return isParsed ? null : messageOf(rest["message"] ?? rest["msg"]);
}

function isPartOf(whole: unknown, part: unknown): boolean {
  if (isSameValue(whole, part)) return true;
  if (typeof whole !== "object" || whole === null) return false;
  return Object.values(whole).some((each) => isPartOf(each, part));
}

function messageOf(reason: unknown): string {
  const message = (reason as { message?: unknown } | null)?.message ?? reason;
  return typeof message === "string" ? message : "";
}
