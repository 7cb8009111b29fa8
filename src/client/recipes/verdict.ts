/** Reads the result of a health check. Many libraries return a failure instead of throwing it. */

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

function messageOf(reason: unknown): string {
  const message = (reason as { message?: unknown } | null)?.message ?? reason;
  return typeof message === "string" ? message : "";
}
