import { load } from "./load.cjs";

export const { MultiRaft, MultiRaftError, SocketTransport, TcpNode, startNode, systemPlatform } =
  load("src/embed/multiraft.ts");
