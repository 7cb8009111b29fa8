/** Receives the log lines of the core; the texts are those of etcd's raft library. */
export interface RaftLogger {
  debug(text: string): void;
  info(text: string): void;
  warning(text: string): void;
  error(text: string): void;
}

/** A logger that drops everything. */
export const QUIET: RaftLogger = {
  debug: () => {},
  info: () => {},
  warning: () => {},
  error: () => {},
};

/** A member id formatted for logs. */
export function hex(id: bigint): string {
  return id.toString(16);
}
