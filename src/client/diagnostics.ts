// Publishes calls for tracing and metrics. Values, passwords and tokens are never published.

import type { EtcdError } from "./errors.ts";
import type { CallSpec } from "./transport/channel.ts";
import { nameOf } from "./transport/method.ts";

/** The message of the tracing channel `skeindb:call`. All events of a call get the same object. */
export interface CallEvent {
  /** The gRPC method, such as `KV.Put`. */
  readonly call: string;
  /** The key or prefix as text, if the call has one. */
  readonly key: string | undefined;
  /** The W3C trace context that the server gets. A subscriber of `start` may set it. */
  traceparent: string | undefined;
  /** Why the call has failed, from the event `error` on. */
  readonly error?: EtcdError;
}

/** What the client needs of Node's `TracingChannel`. */
export interface CallTracer {
  readonly hasSubscribers: boolean;
  tracePromise(run: () => Promise<void>, event: CallEvent): Promise<void>;
}

/** Returns the result of `start`, and publishes the start and the end of the call that it makes. */
export function traceCall<T>(tracer: CallTracer, spec: CallSpec, start: (spec: CallSpec) => T): T {
  // The client's own checks of a connection belong to no caller.
  if (spec.method.connection !== undefined) return start(spec);
  const event: CallEvent = {
    call: nameOf(spec.method),
    key: typeof spec.key === "object" ? new TextDecoder().decode(spec.key) : spec.key,
    traceparent: spec.options.traceparent,
  };
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const onDone = (error: EtcdError | null): void => (error === null ? resolve() : reject(error));
  let call!: T;
  const traced = tracer.tracePromise(() => {
    call = start({ ...spec, options: { ...spec.options, traceparent: event.traceparent }, onDone });
    return promise;
  }, event);
  // The caller gets the error from the call itself.
  traced.catch(() => {});
  return call;
}
