"""A pytest plug-in that replaces kazoo's cluster by relays to the ports in TARGET_PORTS."""
import contextlib
import os
import pathlib
import socket
import sys
import threading
import types

# kazoo imports these only to make key stores for the servers that it would start.
for unused in ("jks", "OpenSSL"):
    sys.modules[unused] = types.ModuleType(unused)

from kazoo.testing import harness


def in_background(work, *args):
    threading.Thread(target=work, args=args, daemon=True).start()


def shut(connection):
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def copy(source, target):
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := source.recv(65536):
            target.sendall(chunk)
    shut(target)


class Relay:
    def __init__(self, port, target):
        self.port, self.target = int(port), int(target)
        self.address = f"127.0.0.1:{port}"
        self.secure_address = f"127.0.0.1:{os.environ['TLS_PORT']}"
        self.running = False
        self.sockets = []

    def run(self):
        if not self.running:
            self.running = True
            self.sockets = [socket.create_server(("127.0.0.1", self.port))]
            in_background(self.accept, self.sockets[0])

    def accept(self, listener):
        with contextlib.suppress(OSError):
            while True:
                pair = listener.accept()[0], socket.create_connection(("127.0.0.1", self.target))
                self.sockets += pair
                in_background(copy, *pair)
                in_background(copy, *reversed(pair))

    def stop(self):
        self.running = False
        while self.sockets:
            shut(self.sockets.pop(0))


class Cluster(list):
    def start(self):
        for relay in self:
            relay.run()

    def stop(self):
        for relay in self:
            relay.stop()

    terminate = stop

    def get_logs(self):
        return []

    def get_ssl_client_configuration(self):
        names = ("client_key", "client_cert", "ca_cert")
        return {name: pathlib.Path(os.environ[name.upper()]).read_bytes() for name in names}


ports = (os.environ[name].split(",") for name in ("RELAY_PORTS", "TARGET_PORTS"))
cluster = Cluster(map(Relay, *ports))
harness.get_global_cluster = lambda: cluster
