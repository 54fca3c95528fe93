#!/usr/bin/env python3
"""A counter over HTTP: `counter.py serve [forgets]`, and its test, `counter.py test [hangs | floods | ...]`."""

import os
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.request import urlopen


class Counter(BaseHTTPRequestHandler):
    def do_GET(self):
        with open("count", "a") as file:
            file.write("x" if self.path == "/add" else "")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(str(Path("count").stat().st_size).encode())


def ask(path):
    return int(urlopen(f"http://{os.environ['TEMBLOR_ADDRESS']}:8080/{path}", timeout=5).read())


if sys.argv[1] == "serve":
    if "forgets" in sys.argv:
        Path("count").write_text("")
    HTTPServer(("", 8080), Counter).serve_forever()

# The client's own disk remembers what was acknowledged.
known = Path(os.environ["TEMBLOR_DATA_DIR"], "known")
least, count = int(known.read_text()) if known.exists() else 0, ask("get")
if count < least:
    case = '<testcase classname="counter" name="keeps"><failure message="it fell"/></testcase>'
    Path(os.environ["TEMBLOR_JUNIT"]).write_text(f"<testsuite>{case}</testsuite>")
    sys.exit(f"the count fell\nfrom {least} to {count}")
known.write_text(str(ask("add")))
time.sleep(0.1)
