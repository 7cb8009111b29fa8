/** Many Raft groups in one process, on any platform. See README.md. */
export { MultiRaft } from "./multi-raft.ts";
export { SocketTransport, type SocketTransportOptions } from "./socket-transport.ts";
export {
  type Done,
  type ErrorCode,
  type GroupStatus,
  MultiRaftError,
  type MultiRaftOptions,
  type OwnStorage,
  type SnapshotSink,
  type StateMachine,
  type Target,
  type Transport,
  type Tuning,
} from "./types.ts";
