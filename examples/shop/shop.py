"""A shop whose responses name the products that they show: shop.py PORT."""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PRICES = {"tea": 4, "coffee": 6, "cake": 3}
LISTS = {"drinks": ["tea", "coffee"], "breakfast": ["tea", "cake"]}


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        kind, _, name = self.path[1:].partition("/")
        products = LISTS.get(name, []) if kind == "lists" else [name]
        prices = {product: PRICES[product] for product in products if product in PRICES}
        self.send_response(200 if prices else 404)
        self.send_header("Content-Type", "application/json")
        self.send_header("Surrogate-Key", " ".join(f"product:{product}" for product in products))
        self.end_headers()
        self.wfile.write(json.dumps(prices).encode() + b"\n")

    def do_PUT(self) -> None:
        PRICES[self.path.removeprefix("/products/")] = int(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(204)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Shop).serve_forever()
