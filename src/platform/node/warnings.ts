/**
 * Calls an experimental function of Node without its warning, which would be a plain line in a JSON
 * log. Only the warnings that `use` emits before it returns are dropped.
 */
export function withoutWarnings<T>(use: () => T): T {
  const emitWarning: unknown = Reflect.get(process, "emitWarning");
  process.emitWarning = () => {};
  try {
    return use();
  } finally {
    Reflect.set(process, "emitWarning", emitWarning);
  }
}
