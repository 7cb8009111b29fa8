// The Tracer on OpenTelemetry's SDK. It registers no globals, which an embedding program may own.

import http2 from "node:http2";
import * as api from "@opentelemetry/api";
import {
  type ExportResult,
  ExportResultCode,
  getStringFromEnv,
  parseKeyPairsIntoRecord,
  W3CTraceContextPropagator,
} from "@opentelemetry/core";
import { ProtobufTraceSerializer } from "@opentelemetry/otlp-transformer";
import { detectResources, envDetector, resourceFromAttributes } from "@opentelemetry/resources";
import * as sdk from "@opentelemetry/sdk-trace";
import type { Logger } from "../../logger.ts";
import type { Tracer, TraceSpan, TracingConfig } from "../../tracer.ts";
import { clearTimeout, setTimeout } from "../../../base/node/real-time.ts";

/** Also the longest time that a silent collector delays a shutdown. */
const EXPORT_TIMEOUT_MS = 5000;
/** The pauses before a batch is sent again. With the timeouts, they fit into the SDK's 30 s. */
const RETRY_DELAYS_MS = [1000, 2000, 4000];
/** The gRPC statuses that OTLP's specification calls retryable, such as UNAVAILABLE (14). */
const RETRYABLE_STATUSES = ["1", "4", "10", "11", "14", "15"];
const RESPONSE_BYTES_MAX = 16 * 1024;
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

/**
 * Opens a tracer. As in etcd, OpenTelemetry's variables add headers and resource attributes, and
 * the flags take precedence. The SDK queues at most 2,048 spans, and drops further ones.
 */
export function openTracer(config: TracingConfig, logger: Logger): Tracer {
  const root = new sdk.TraceIdRatioBasedSampler(config.samplesPerMillion / 1e6);
  const exporter = new GrpcExporter(config.address, logger);
  const fromFlags = resourceFromAttributes({
    "service.name": config.serviceName,
    "service.instance.id": config.instanceId || undefined,
  });
  const provider = new sdk.TracerProvider({
    resource: detectResources({ detectors: [envDetector] }).merge(fromFlags),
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
    close() {
      exporter.stopRetrying();
      // The exporter has logged the failure.
      return provider.shutdown().catch(() => {});
    },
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

/** The collector has answered, and the same spans must not be sent again. */
class RefusedError extends Error {}

/** OpenTelemetry's own gRPC exporter depends on protobufjs, which has an install script. */
class GrpcExporter implements sdk.SpanExporter {
  readonly #address: string;
  readonly #logger: Logger;
  readonly #headers = parseKeyPairsIntoRecord(
    getStringFromEnv("OTEL_EXPORTER_OTLP_TRACES_HEADERS") ??
      getStringFromEnv("OTEL_EXPORTER_OTLP_HEADERS"),
  );
  #isFailing = false;
  #isClosing = false;
  #endPause = (): void => {};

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
          remedy: "Check the collector, and that --distributed-tracing-address is its gRPC port.",
        });
      }
      this.#isFailing = error !== undefined;
      done({ code: this.#isFailing ? ExportResultCode.FAILED : ExportResultCode.SUCCESS });
    };
    this.#sendWithRetries(spans).then(() => finish(), finish);
  }

  shutdown(): Promise<void> {
    return Promise.resolve();
  }

  /** A batch that is waiting gets its last attempt now. */
  stopRetrying(): void {
    this.#isClosing = true;
    this.#endPause();
  }

  async #sendWithRetries(spans: sdk.ReadableSpan[]): Promise<void> {
    const message = ProtobufTraceSerializer.serializeRequest(spans)!;
    const frame = Buffer.concat([Buffer.alloc(GRPC_PREFIX_BYTES), message]);
    frame.writeUInt32BE(message.length, 1);
    for (const delayMs of RETRY_DELAYS_MS) {
      try {
        return await this.#send(frame);
      } catch (error) {
        if (error instanceof RefusedError || this.#isClosing) throw error;
      }
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, delayMs);
      this.#endPause = resolve;
      await promise;
      clearTimeout(timer);
    }
    return this.#send(frame);
  }

  /** One connection for each batch, which is up to 512 spans or 5 s. */
  async #send(frame: Buffer): Promise<void> {
    const session = http2.connect(`http://${this.#address}`);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    session.on("error", reject);
    // The request throws if a header from the variables is not valid.
    using _closing = { [Symbol.dispose]: () => session.destroy() };
    const stream = session.request({ ...this.#headers, ...EXPORT_HEADERS });
    const timer = setTimeout(() => reject(new Error("timed out")), EXPORT_TIMEOUT_MS);
    const onHeaders = ({ "grpc-status": status }: http2.IncomingHttpHeaders): void => {
      // The trailers can overtake the message.
      if (status === "0") stream.once("end", resolve);
      else if (status !== undefined) {
        const Failure = RETRYABLE_STATUSES.includes(String(status)) ? Error : RefusedError;
        reject(new Failure(`gRPC status ${String(status)}`));
      }
    };
    stream.on("response", onHeaders).on("trailers", onHeaders).on("error", reject);
    let response = Buffer.alloc(0);
    stream.on("data", (chunk: Buffer) => {
      response = Buffer.concat([response, chunk]);
      if (response.length > RESPONSE_BYTES_MAX) reject(new RefusedError("the answer is too large"));
    });
    stream.end(frame);
    await promise.finally(() => clearTimeout(timer));
    const message = response.subarray(GRPC_PREFIX_BYTES);
    const { rejectedSpans = 0, errorMessage = "" } =
      ProtobufTraceSerializer.deserializeResponse(message).partialSuccess ?? {};
    if (rejectedSpans > 0 || errorMessage !== "") {
      throw new RefusedError(`the collector has rejected ${rejectedSpans} spans: ${errorMessage}`);
    }
  }
}
