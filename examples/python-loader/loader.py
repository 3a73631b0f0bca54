"""An HTTP loader, which cache nodes call on a cache miss. Uses only the standard library."""
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote_to_bytes

USERS = {b"ada": b"Ada Lovelace", b"grace": b"Grace Hopper", "jürgen/1".encode(): "Jürgen".encode()}

class Loader(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"     # keep connections alive between loads
    disable_nagle_algorithm = True    # send responses immediately

    def do_GET(self):
        value = USERS.get(unquote_to_bytes(self.path.removeprefix("/users/")))
        self.send_response(404 if value is None else 200)
        if value is not None:
            self.send_header("Cache-Control", "max-age=60")
        self.send_header("Content-Length", str(len(value or b"")))
        self.end_headers()
        self.wfile.write(value or b"")

    def do_PUT(self):                 # lets you change a value; the cache never calls this
        body = self.rfile.read(int(self.headers["Content-Length"]))
        USERS[unquote_to_bytes(self.path.removeprefix("/users/"))] = body
        self.send_response(204)
        self.end_headers()

host = sys.argv[2] if len(sys.argv) > 2 else "127.0.0.1"  # in a container, pass 0.0.0.0
server = ThreadingHTTPServer((host, int(sys.argv[1]) if len(sys.argv) > 1 else 8000), Loader)
print("listening on port", server.server_port, flush=True)
server.serve_forever()
