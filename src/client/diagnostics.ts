// Publishes calls for tracing and metrics. Values, passwords and tokens are never published.

import type { EtcdError } from "./errors.ts";
import type { CallEvent, CallTracer } from "./platform.ts";
import type { CallSpec } from "./transport/channel.ts";
import { nameOf } from "./transport/method.ts";

/** Returns the result of `start`, and publishes the start and the end of the call that it makes. */
export function traceCall<T>(tracer: CallTracer, spec: CallSpec, start: (spec: CallSpec) => T): T {
  // The client's own checks of a connection belong to no caller.
  if (spec.method.connection !== undefined) return start(spec);
  const event: CallEvent = {
    call: nameOf(spec.method),
    key: typeof spec.key === "object" ? new TextDecoder().decode(spec.key) : spec.key,
    traceparent: spec.options.traceparent,
    tracestate: spec.options.tracestate,
  };
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const onDone = (error: EtcdError | null): void => (error === null ? resolve() : reject(error));
  let call!: T;
  const traced = tracer.tracePromise(() => {
    const { traceparent, tracestate } = event;
    call = start({ ...spec, options: { ...spec.options, traceparent, tracestate }, onDone });
    return promise;
  }, event);
  // The caller gets the error from the call itself.
  traced.catch(() => {});
  return call;
}
