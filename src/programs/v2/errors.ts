/** etcd's v2 error codes with their messages and HTTP statuses. */
const ERRORS = {
  keyNotFound: [100, "Key not found", 404],
  compareFailed: [101, "Compare failed", 412],
  notFile: [102, "Not a file", 403],
  notDirectory: [104, "Not a directory", 400],
  nodeExists: [105, "Key already exists", 412],
  rootReadOnly: [107, "Root is read only", 400],
  directoryNotEmpty: [108, "Directory not empty", 403],
  unauthorized: [110, "The request requires user authentication", 401],
  prevValueRequired: [201, "PrevValue is Required in POST form", 400],
  ttlNotNumber: [202, "The given TTL in POST form is not a number", 400],
  indexNotNumber: [203, "The given index in POST form is not a number", 400],
  invalidField: [209, "Invalid field", 400],
  invalidForm: [210, "Invalid POST form", 400],
  refreshValue: [211, "Value provided on refresh", 400],
  refreshTtlRequired: [212, "A TTL must be provided on refresh", 400],
  internal: [300, "Raft Internal Error", 500],
  indexCleared: [401, "The event in requested index is outdated and cleared", 400],
} as const;

/** An error of `/v2/keys`. `cause` is a byte string. */
export class V2KeyError extends Error {
  override readonly name = "V2KeyError";
  override readonly cause: string;
  readonly errorCode: number;
  readonly status: number;
  /** The index of the store; 0 if the request did not reach it. */
  readonly index: number;

  constructor(kind: keyof typeof ERRORS, cause: string, index = 0) {
    const [errorCode, message, status] = ERRORS[kind];
    super(message);
    this.cause = cause;
    this.errorCode = errorCode;
    this.status = status;
    this.index = index;
  }
}
