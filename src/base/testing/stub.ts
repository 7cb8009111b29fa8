type Parts<T> = T extends (...args: never[]) => unknown ? T : { [K in keyof T]?: Parts<T[K]> };

/** Stands in for a large collaborator, with only the members that a test needs. They are typed. */
export function stub<T>(parts: NoInfer<Parts<T>>): T {
  return parts as T;
}
