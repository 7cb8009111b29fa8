/** The settings of etcd's `--distributed-tracing-*` flags. */
export interface TracingConfig {
  /** `host:port` of a collector that takes OTLP over gRPC without TLS. */
  readonly address: string;
  readonly serviceName: string;
  /** Empty for none. */
  readonly instanceId: string;
  /** Applies to calls without a parent span. The others follow their parent. */
  readonly samplesPerMillion: number;
}

/** Attributes by name. */
export type SpanAttributes = Record<string, string | number | boolean>;

/** A sampled span that has not ended. */
export interface TraceSpan {
  startChild(name: string, attributes: SpanAttributes): TraceSpan;
  /** A non-empty `error` marks the span as failed. */
  end(attributes?: SpanAttributes, error?: string): void;
}

/** Samples spans and sends them to a collector. */
export interface Tracer {
  /** Starts a server span, with W3C trace context from `header`. Null if it is not sampled. */
  startCall(name: string, header: (name: string) => string | undefined): TraceSpan | null;
  /** Tries to send the remaining spans. Never rejects. */
  close(): Promise<void>;
}
