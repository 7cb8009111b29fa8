/** What a replica reports to its process. */
export interface ReplicaEvents {
  /** The replica cannot continue, and must be closed. */
  onFatal(error: Error): void;
  onClusterChange(): void;
  /** The replica begins (true) or ceases (false) to answer requests from peers. */
  onPeerService(isOn: boolean): void;
  /** The replica has stopped its Raft group to install a snapshot: send it no more calls. */
  onSnapshotInstalling(): void;
  /** The Raft snapshot is durable. Close this replica, and open a new one on the same files. */
  onSnapshotInstalled(): void;
}
