#!/usr/bin/env python3
"""The application: `server.py DATABASE_URL`. POST charges a card, and GET lists the orders of all charges."""

import json
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg  # type: ignore[import-not-found]


class Charges(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        payment = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        time.sleep(0.2)  # stands for the call to the bank
        with psycopg.connect(sys.argv[1]) as database:
            # Without the header the key is NULL, which conflicts with nothing.
            database.execute("INSERT INTO charges VALUES (%s, %s, %s) ON CONFLICT (idempotency_key) DO NOTHING",
                             (payment["order"], payment["card"], self.headers["Idempotency-Key"]))
        self.reply({})

    def do_GET(self) -> None:
        with psycopg.connect(sys.argv[1]) as database:
            rows = database.execute("SELECT order_id FROM charges").fetchall()
        self.reply({"orders": [order for (order,) in rows]})

    def reply(self, body: object) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


ThreadingHTTPServer(("", 8000), Charges).serve_forever()
