import { subscribe } from "node:diagnostics_channel";
import {
  context,
  propagation,
  type Span,
  SpanKind,
  SpanStatusCode,
  trace,
} from "@opentelemetry/api";
import { type CallEvent, Client } from "skeindb/client";

const tracer = trace.getTracer("skeindb");
const spans = new WeakMap<CallEvent, Span>();

subscribe("tracing:skeindb:call:start", (message) => {
  const event = message as CallEvent;
  const span = tracer.startSpan(event.call, { kind: SpanKind.CLIENT });
  spans.set(event, span);
  // This sets event.traceparent and event.tracestate, which the client sends to the server.
  propagation.inject(trace.setSpan(context.active(), span), event);
});
subscribe("tracing:skeindb:call:asyncEnd", (message) => {
  const event = message as CallEvent;
  const span = spans.get(event);
  if (event.error) span?.setStatus({ code: SpanStatusCode.ERROR, message: event.error.message });
  span?.end();
});

const client = new Client();
await client.kv.put("traced", "hello");
console.log(await client.kv.getText("traced"));
client.close();
