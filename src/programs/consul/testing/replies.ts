const OK = "HTTP/1.1 200 OK\r\n";

/** Replies to an HTTP check, with the body that Consul 1.7.3 shows; null if its check fails. */
export const PROBE_REPLIES: readonly (readonly [reply: string, body: string | null])[] = [
  ["HTTP/1.1 200 OK\nA: b\n\nhi", "hi"],
  ["HTTP/1.0 200\r\n\r\n", ""],
  ["HTTP/2.0  200 Fine\r\n\r\n", ""],
  ["HTTP/1.1 204 No Content\r\n\r\nhi", ""],
  [`HTTP/1.1 100 Continue\r\n\r\n${OK}\r\nhi`, "hi"],
  [`${OK}A b : c\r\n d\r\n: e\r\nF: \u0001\r\n\r\né`, "é"],
  [`${OK}A: ${"x".repeat(20_000)}\r\n\r\nhi`, "hi"],
  [`${OK}Content-Length: 1\r\nContent-Length: 1\r\n\r\nhi`, "h"],
  [`${OK}Content-Length: 0\r\n\r\nhi`, ""],
  [`${OK}Content-Length: 9\r\n\r\nhi`, "hi"],
  [`${OK}Content-Length: \r\nTransfer-Encoding: identity\r\n\r\nhi`, "hi"],
  [
    `${OK}Content-Length: 1\r\nTransfer-Encoding: Chunked\r\n\r\n1\r\nh\r\n1;x\r\ni\r\n0\r\n\r\n`,
    "hi",
  ],
  [`${OK}Transfer-Encoding: chunked\r\n\r\nzz\r\n`, ""],
  ["HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nhi", "hi"],
  [`${OK}no colon\r\n\r\n`, null],
  [`${OK} A: b\r\n\r\n`, null],
  [`${OK}Content-Length: 2\r\nContent-Length: 3\r\n\r\nhi`, null],
  [`${OK}Content-Length: x\r\n\r\n`, null],
  [`${OK}Transfer-Encoding: gzip\r\n\r\n`, null],
  [`${OK}A: b\r\n`, null],
  [`\r\n${OK}\r\n`, null],
  [`HTTP/1.1 101 Switching\r\n\r\n${OK}\r\n`, null],
  ["HTTP/2 200 OK\r\n\r\n", null],
  ["HTTP/1.1 200OK\r\n\r\n", null],
];
