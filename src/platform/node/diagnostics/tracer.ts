// The Tracer on OpenTelemetry's SDK. It registers no globals, which an embedding program may own.

import http2 from "node:http2";
import * as api from "@opentelemetry/api";
import {
  type ExportResult,
  ExportResultCode,
  W3CTraceContextPropagator,
} from "@opentelemetry/core";
import { ProtobufTraceSerializer } from "@opentelemetry/otlp-transformer";
import { resourceFromAttributes } from "@opentelemetry/resources";
import * as sdk from "@opentelemetry/sdk-trace";
import type { Logger } from "../../logger.ts";
import type { Tracer, TraceSpan, TracingConfig } from "../../tracer.ts";
import { clearTimeout, setTimeout } from "../../../base/node/real-time.ts";

/** Also the longest time that a silent collector delays a shutdown. */
const EXPORT_TIMEOUT_MS = 5000;
const GRPC_PREFIX_BYTES = 5;
const EXPORT_HEADERS = {
  ":method": "POST",
  ":path": "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
  "content-type": "application/grpc",
  te: "trailers",
};

const HEADER_GETTER: api.TextMapGetter<(name: string) => string | undefined> = {
  get: (header, name) => header(name),
  keys: () => [],
};

/** Opens a tracer. The SDK queues at most 2,048 spans, and drops further ones. */
export function openTracer(config: TracingConfig, logger: Logger): Tracer {
  const root = new sdk.TraceIdRatioBasedSampler(config.samplesPerMillion / 1e6);
  const exporter = new GrpcExporter(config.address, logger);
  const provider = new sdk.TracerProvider({
    resource: resourceFromAttributes({
      "service.name": config.serviceName,
      "service.instance.id": config.instanceId || undefined,
    }),
    sampler: new sdk.ParentBasedSampler({ root }),
    spanProcessors: [new sdk.BatchSpanProcessor({ exporter })],
  });
  const tracer = provider.getTracer("skein");
  const propagator = new W3CTraceContextPropagator();
  return {
    startCall(name, header) {
      const parent = propagator.extract(api.ROOT_CONTEXT, header, HEADER_GETTER);
      const span = tracer.startSpan(name, { kind: api.SpanKind.SERVER }, parent);
      return span.isRecording() ? wrap(tracer, span) : null;
    },
    // The exporter has logged the failure.
    close: () => provider.shutdown().catch(() => {}),
  };
}

function wrap(tracer: api.Tracer, span: api.Span): TraceSpan {
  return {
    startChild(name, attributes) {
      const parent = api.trace.setSpan(api.ROOT_CONTEXT, span);
      return wrap(tracer, tracer.startSpan(name, { attributes }, parent));
    },
    end(attributes = {}, message = "") {
      if (message !== "") span.setStatus({ code: api.SpanStatusCode.ERROR, message });
      span.setAttributes(attributes).end();
    },
  };
}

/** OpenTelemetry's own gRPC exporter depends on a package with an install script. */
class GrpcExporter implements sdk.SpanExporter {
  readonly #address: string;
  readonly #logger: Logger;
  #isFailing = false;

  constructor(address: string, logger: Logger) {
    this.#address = address;
    this.#logger = logger;
  }

  export(spans: sdk.ReadableSpan[], done: (result: ExportResult) => void): void {
    const finish = (error?: Error): void => {
      if (error !== undefined && !this.#isFailing) {
        this.#logger.log("warn", "failed to export traces", {
          address: this.#address,
          error: error.message,
          remedy: "Point --distributed-tracing-address at a collector's OTLP/gRPC port.",
        });
      }
      this.#isFailing = error !== undefined;
      done({ code: this.#isFailing ? ExportResultCode.FAILED : ExportResultCode.SUCCESS });
    };
    this.#send(spans).then(() => finish(), finish);
  }

  shutdown(): Promise<void> {
    return Promise.resolve();
  }

  /** One connection for each batch, which is up to 512 spans or 5 s. */
  async #send(spans: sdk.ReadableSpan[]): Promise<void> {
    const message = ProtobufTraceSerializer.serializeRequest(spans)!;
    const frame = Buffer.concat([Buffer.alloc(GRPC_PREFIX_BYTES), message]);
    frame.writeUInt32BE(message.length, 1);
    const session = http2.connect(`http://${this.#address}`);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const timer = setTimeout(() => reject(new Error("timed out")), EXPORT_TIMEOUT_MS);
    const onHeaders = ({ "grpc-status": status }: http2.IncomingHttpHeaders): void => {
      if (status === "0") resolve();
      else if (status !== undefined) reject(new Error(`gRPC status ${String(status)}`));
    };
    const stream = session.on("error", reject).request(EXPORT_HEADERS);
    stream.on("response", onHeaders).on("trailers", onHeaders).on("error", reject);
    stream.resume().end(frame);
    await promise.finally(() => {
      clearTimeout(timer);
      session.destroy();
    });
  }
}
