package org.apache.curator.test;

import java.io.Closeable;
import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.ArrayList;
import java.util.List;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * Takes the place of Curator's embedded server. It empties the tree of the server under test, and
 * relays connections to it while it is started.
 */
public class TestingServer implements Closeable {
  private static final InetAddress HOST = InetAddress.getLoopbackAddress();
  private static final int TARGET = Integer.getInteger("target.port");
  private final List<Closeable> open = new ArrayList<>();
  private final int port;

  public TestingServer() throws Exception {
    this(InstanceSpec.getRandomPort());
  }

  public TestingServer(int port) throws Exception {
    this(port, null);
  }

  /** A test passes the directory of an earlier server to keep that server's data. */
  public TestingServer(int port, File directory) throws Exception {
    this.port = port;
    if (directory == null) {
      try (ZooKeeper client = new ZooKeeper("127.0.0.1:" + TARGET, 30_000, event -> {})) {
        client.addAuthInfo("digest", System.getProperty("target.login").getBytes());
        deleteAll(client);
        client.setACL("/", ZooDefs.Ids.OPEN_ACL_UNSAFE, -1);
      }
    }
    start();
  }

  /** The deletions are pipelined, because one test leaves more than 64,000 nodes behind. */
  private static void deleteAll(ZooKeeper client) throws Exception {
    // A session's requests run in order, so each listing sees the deletions before it.
    for (List<String> paths; !(paths = descendants(client, "")).isEmpty(); ) {
      for (String path : paths) client.delete(path, -1, (code, deleted, context) -> {}, null);
    }
  }

  /** The paths below `parent`, each after its own descendants. */
  private static List<String> descendants(ZooKeeper client, String parent) throws Exception {
    List<String> paths = new ArrayList<>();
    for (String name : client.getChildren(parent.isEmpty() ? "/" : parent, false)) {
      String path = parent + "/" + name;
      if (path.equals("/zookeeper")) continue;
      try {
        paths.addAll(descendants(client, path));
        paths.add(path);
      } catch (KeeperException.NoNodeException gone) {
        // The server has removed an ephemeral node or a container meanwhile.
      }
    }
    return paths;
  }

  private interface Work {
    void run() throws IOException;
  }

  private static void inBackground(Closeable resource, Work work) {
    Thread thread = new Thread(() -> {
      try (resource) {
        work.run();
      } catch (IOException closed) {
        // The relay was stopped, or one side has gone.
      }
    });
    thread.setDaemon(true);
    thread.start();
  }

  private synchronized void relay(ServerSocket listener, Socket client) throws IOException {
    if (listener.isClosed()) client.close();
    client.setTcpNoDelay(true);
    Socket server = new Socket(HOST, TARGET);
    server.setTcpNoDelay(true);
    open.addAll(List.of(client, server));
    inBackground(server, () -> client.getInputStream().transferTo(server.getOutputStream()));
    inBackground(client, () -> server.getInputStream().transferTo(client.getOutputStream()));
  }

  public synchronized void start() throws Exception {
    ServerSocket listener = listen();
    open.add(listener);
    inBackground(listener, () -> {
      while (true) relay(listener, listener.accept());
    });
  }

  /** A closed listener holds its port until its thread has left `accept`. */
  private ServerSocket listen() throws Exception {
    for (int attempt = 0; ; attempt++) {
      try {
        return new ServerSocket(port, 200, HOST);
      } catch (IOException inUse) {
        if (attempt == 100) throw inUse;
        Thread.sleep(20);
      }
    }
  }

  public synchronized void stop() throws IOException {
    for (Closeable each : open) each.close();
    open.clear();
  }

  public void restart() throws Exception {
    stop();
    start();
  }

  public void close() throws IOException {
    stop();
  }

  public int getPort() {
    return port;
  }

  public File getTempDirectory() {
    return new File("unused");
  }

  public String getConnectString() {
    return "127.0.0.1:" + port;
  }
}
