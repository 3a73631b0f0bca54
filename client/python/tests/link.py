"""A TCP proxy to one node, which a test can cut."""

import socket
import threading
from contextlib import suppress
from typing import Literal

Cut = Literal["closed", "silent"]


class Link:
    def __init__(self, ip: str) -> None:
        self._target = (ip, 18080)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets: list[socket.socket] = []
        self._cut: Cut | None = None
        self._lock = threading.Lock()
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self, how: Cut) -> None:
        with self._lock:
            self._cut = how
            if how == "closed":
                self._end_connections()

    def restore(self) -> None:
        """Connections from before end, because they have lost data."""
        with self._lock:
            self._end_connections()
            self._cut = None

    def close(self) -> None:
        self.cut("closed")
        with suppress(OSError), self._listener:
            self._listener.shutdown(socket.SHUT_RDWR)

    def _end_connections(self) -> None:
        for connection in self._sockets:
            with suppress(OSError), connection:
                connection.shutdown(socket.SHUT_RDWR)
        self._sockets.clear()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                self._serve(self._listener.accept()[0])

    def _serve(self, client: socket.socket) -> None:
        with self._lock:
            if self._cut == "closed":
                client.close()
                return
            node = socket.create_connection(self._target)
            self._sockets += [client, node]
            for source, sink in (client, node), (node, client):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._copy, args=(source, sink), daemon=True).start()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                if self._cut is None:
                    sink.sendall(data)
            if self._cut is None:
                sink.shutdown(socket.SHUT_WR)
