"""Clients for HTTP and for the protocols of Redis, PostgreSQL, ZooKeeper and NATS. Each is a connection, and fits a `Pool`.
The last two also fit `Shared`.

Others speak the same protocols: Valkey, CockroachDB, ClickHouse Keeper. What a client raises says whether the request can
have had an effect, as `adapter.py` wants it. Only the errors that are listed here are refusals.
"""

import json
import os
import re
import struct
import time
from base64 import b64decode
from collections.abc import Iterator
from typing import ClassVar

from adapter import (
    CONFLICT,
    TIMEOUT,
    UNAVAILABLE,
    Connection,
    Refused,
    Shareable,
    Switchboard,
)


class Http(Connection):
    """HTTP/1.1 with JSON bodies, at a fraction of the processor time of Python's own client. It follows no redirect."""

    def __init__(self, address: str, port: int, timeout: "float | None" = TIMEOUT) -> None:
        super().__init__(address, port, timeout)
        self.host = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
        self.headers: dict[bytes, bytes] = {}  # of the last response, with names in lower case

    def request(self, method: str, path: str, body: object = None) -> "tuple[int, bytes]":
        """Makes one request. Returns the status and the body of the response."""
        status = self.begin(method, path, body)
        is_empty = status in (204, 304) or method == "HEAD"
        content = b"" if is_empty else b"".join(self._parts())
        if self.headers.get(b"connection", b"").lower() == b"close":
            self.__exit__()
        return status, content

    def begin(self, method: str, path: str, body: object = None) -> int:
        """Sends a request, and reads the response up to its body. Returns the status."""
        content = "" if body is None and method in ("GET", "HEAD", "DELETE") else json.dumps(body)
        head = f"{method} {path} HTTP/1.1\r\nHost: {self.host}\r\nContent-Type: application/json\r\n"
        self.send(f"{head}Content-Length: {len(content)}\r\n\r\n{content}".encode())
        return self._status()

    def _status(self) -> int:
        """Reads a response up to its body."""
        status = 100
        while status < 200:  # interim responses
            version, code = self.line().split()[:2]
            status, self.headers = int(code), {} if version == b"HTTP/1.1" else {b"connection": b"close"}
            while line := self.line():
                name, _, value = line.partition(b":")
                self.headers[name.lower()] = value.strip()
        return status

    def lines(self) -> "Iterator[bytes]":
        """After `begin`: the lines of the body, as they arrive."""
        begun: list[bytes] = []
        for part in self._parts():
            *ends, rest = part.split(b"\n")
            for end in ends:
                yield b"".join([*begun, end])
                begun.clear()
            begun.append(rest)
        if any(begun):
            yield b"".join(begun)

    def _parts(self) -> "Iterator[bytes]":
        if self.headers.get(b"transfer-encoding", b"").lower() == b"chunked":
            while size := int(self.line().partition(b";")[0], 16):
                yield self.read(size + 2)[:-2]
            while self.line():  # trailers
                pass
        elif b"content-length" in self.headers:
            yield self.read(int(self.headers[b"content-length"]))
        else:
            self.headers[b"connection"] = b"close"
            yield from iter(self.file.read1, b"")


class Redis(Connection):
    """The protocol RESP."""

    # The server rejects a command with these before its first write, also in a script.
    REJECTED = (
        "MOVED ", "ASK ", "CROSSSLOT ", "CLUSTERDOWN ", "MASTERDOWN ", "EXECABORT ", "NOSCRIPT ", "NOAUTH ",
        "LOADING Redis", "LOADING Valkey", "BUSY Redis", "BUSY Valkey", "READONLY You can't write",
        "NOREPLICAS Not enough", "ERR Error compiling script",
    )
    # These prove it for a single command only: Redis does not undo the earlier writes of a script.
    FAILED = (
        "LOADING", "BUSY", "READONLY", "NOREPLICAS", "WRONGTYPE", "OOM", "MISCONF", "NOPERM", "WRONGPASS", "TRYAGAIN",
        "NOGROUP", "ERR unknown command", "ERR wrong number of arguments", "ERR syntax error", "ERR value is not",
        "ERR no such key",
    )
    COMPOUND = (b"EVAL", b"EVALSHA", b"FCALL", b"EXEC")
    command = b""

    def call(self, *words):
        """Sends one command and returns its answer: a text, an integer, `None` or a list. An aborted EXEC is refused."""
        parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        self.command = parts[0].upper()
        self.send(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts))
        return self.answer()

    def answer(self):
        errors = []
        value = self._value(errors)
        if errors:
            refusals = self.REJECTED if self.command in self.COMPOUND else self.REJECTED + self.FAILED
            # The neighbours of an error in a list have succeeded, and so has the write before a WAIT.
            is_partial = isinstance(value, list) or self.command in (b"WAIT", b"WAITAOF")
            if errors[0].startswith(refusals) and not is_partial:
                raise Refused(errors[0])
            raise RuntimeError("; ".join(errors))
        if value is None and self.command == b"EXEC":
            raise Refused("the transaction was aborted: a watched key has changed")
        return value

    def _value(self, errors: "list[str]") -> object:
        """Reads past errors, so that the next command does not get the rest of this answer."""
        line = self.line().decode(errors="replace")
        kind, rest = line[0], line[1:]
        if kind == "-":
            errors.append(rest)
            return None
        if kind == "+":
            return rest
        if kind == ":":
            return int(rest)
        if kind == "$":
            return None if rest == "-1" else self.read(int(rest) + 2)[:-2].decode()
        if kind == "*":
            return None if rest == "-1" else [self._value(errors) for _ in range(int(rest))]
        raise OSError(f"not an answer in RESP2: {line!r}")


class PostgreSQL(Connection):
    """A session without a password."""

    # SQL states, or their classes, that prove a rollback. Class 40 as a whole does not: 40003 is an unknown outcome.
    ROLLED_BACK = (
        "0A", "3D", "3F", "42",  # an invalid statement
        "21", "22", "23", "44", "P0",  # invalid data
        "25", "28", "53300", "57P03",  # not allowed in this session, as on a standby
        "40000", "40001", "40002", "40P01", "55P03",  # a conflict
    )
    statements = ""

    def __init__(self, address, user, database, port=5432):
        super().__init__(address, port)
        names = f"user\0{user}\0database\0{database}\0\0".encode()
        with self.nothing_sent():
            self.send(struct.pack(">ii", len(names) + 8, 3 << 16) + names)
            self.answer()

    def query(self, sql):
        """Runs statements as one transaction. Returns the first column of all their rows, as texts."""
        self.statements = sql
        sql = sql.encode() + b"\0"
        self.send(b"Q" + struct.pack(">i", len(sql) + 4) + sql)
        return self.answer()

    def answer(self):
        """Reads until the server is ready for the next query, which is after the commit."""
        rows, completed, errors = [], [], []
        while True:
            kind, size = self.unpack(">ci")
            content = self.read(size - 4)
            if kind == b"D":
                size = struct.unpack(">i", content[2:6])[0]
                rows.append(content[6:6 + size].decode() if size >= 0 else None)
            elif kind == b"C":
                completed.append(content[:-1].decode())
            elif kind == b"R" and content != bytes(4):
                raise OSError("the server asks for a password")
            elif kind in (b"E", b"N"):
                fields = {part[0]: part[1:] for part in content.decode(errors="replace").split("\0") if part}
                error = f"{fields.get('C')}: {fields.get('M')}"
                if kind == b"E" and fields.get("V", fields.get("S")) != "ERROR":
                    raise OSError(error)  # the server is going down, perhaps after the commit
                # A commit that stops waiting for its standby only warns. The routine's name is the same in every language.
                if kind == b"E" or fields.get("R") == "SyncRepWaitForLSN" or "wait for synchronous replication" in error:
                    errors.append(error)
            elif kind == b"Z":
                self._check(completed, errors)
                return rows

    def _check(self, completed: "list[str]", errors: "list[str]") -> None:
        """Raises unless the statements have succeeded."""
        if not errors and completed[:1] == ["ROLLBACK"] and self._has("COMMIT|END") and not self._has("ROLLBACK|ABORT"):
            if len(completed) == 1:
                raise Refused("the transaction had failed, so COMMIT rolled it back")
            raise RuntimeError("COMMIT rolled a failed transaction back, but the statements after it ran")
        if not errors:
            return
        # Procedures can commit without telling the client.
        is_partial = self._has("CALL|DO") or any(tag.startswith(("COMMIT", "PREPARE TRANSACTION")) for tag in completed)
        if all(error.startswith(self.ROLLED_BACK) for error in errors) and not is_partial:
            raise Refused(errors[0], CONFLICT if errors[0].startswith(("40001", "40P01")) else UNAVAILABLE)
        raise RuntimeError("; ".join(errors))

    def _has(self, keywords: str) -> bool:
        """Whether a statement may begin with one of these keywords: after a semicolon, a comment, or nothing."""
        return bool(re.search(rf"(^|;|\*/|--.*\n)\s*({keywords})\b", self.statements, re.IGNORECASE))


class Conflict(Refused):
    """A request does not fit ZooKeeper's tree as it is."""


class ZooKeeper(Shareable):
    """A session. It ends `lasts_ms` after its connection, and then its ephemeral nodes are deleted.

    With the `identity` of an earlier session, it continues that one, on any server."""

    CREATE, DELETE, GET, SET, SYNC, CHECK, MULTI = 1, 2, 4, 5, 9, 13, 14
    EPHEMERAL, SEQUENTIAL = 1, 2
    NO_NODE = -101
    IS_IN_ORDER = True
    CONFLICTS: ClassVar["dict[int, str]"] = {
        NO_NODE: "no such node",
        -103: "the node has another version",
        -108: "an ephemeral node can't have children",
        -110: "the node exists already",
        -111: "the node has children",
    }

    def __init__(self, address, lasts_ms=4000, port=2181, identity=None):
        super().__init__(address, port)
        with self.nothing_sent():
            granted = self.exchange(struct.pack(">iqi", 0, 0, lasts_ms) + (identity or bytes(8) + self.text("\0" * 16)))
        if struct.unpack(">i", granted[4:8])[0] < lasts_ms:
            raise Refused("the session has expired" if identity else "the server grants shorter sessions only")
        self.identity = granted[8:36]  # the number and the password

    @staticmethod
    def text(value):
        value = str(value).encode()
        return struct.pack(">i", len(value)) + value

    def exchange(self, packet):
        """Sends one packet and returns the next."""
        self.send(struct.pack(">i", len(packet)) + packet)
        return self.read(*self.unpack(">i"))

    def call(self, kind, record):
        """Makes one request. After any error but a conflict nobody knows whether it had an effect."""
        if self.switchboard:
            answer = self.switchboard.ask(lambda xid: struct.pack(">iii", len(record) + 8, xid, kind) + record)
        else:
            answer = self.exchange(struct.pack(">ii", 1, kind) + record)
        self._check(struct.unpack(">i", answer[12:16])[0])
        return answer[16:]

    def replies(self) -> "Iterator[tuple[int, bytes]]":
        while True:
            answer = self.read(*self.unpack(">i"))
            yield struct.unpack(">i", answer[:4])[0], answer

    def _check(self, code: int) -> None:
        if code in self.CONFLICTS:
            raise Conflict(self.CONFLICTS[code])
        if code:
            raise RuntimeError(f"error {code}")

    def sync(self, path):
        """Waits until this server has everything that its leader knows."""
        self.call(self.SYNC, self.text(path))

    def get(self, path):
        """The value of a node, as this server knows it, and its version; `None` twice if there is no such node."""
        try:
            answer = self.call(self.GET, self.text(path) + b"\0")
        except Conflict:
            return None, None
        size = max(0, struct.unpack(">i", answer[:4])[0])  # -1 for a node without data
        return answer[4:4 + size].decode(), struct.unpack(">i", answer[size + 36:size + 40])[0]

    def create(self, path, value="", flags=0):
        rights = struct.pack(">ii", 1, 31) + self.text("world") + self.text("anyone")
        return self.CREATE, self.text(path) + self.text(value) + rights + struct.pack(">i", flags)

    def delete(self, path, version=-1):
        return self.DELETE, self.text(path) + struct.pack(">i", version)

    def check(self, path: str, version: int = -1) -> "tuple[int, bytes]":
        """Changes nothing, but makes the commit fail unless the node exists in this version."""
        return self.CHECK, self.text(path) + struct.pack(">i", version)

    def set(self, path, value, version=-1):
        return self.SET, self.text(path) + self.text(value) + struct.pack(">i", version)

    def commit(self, *changes):
        """Makes all of these changes, or none. Returns the path of the first one, if it creates a node."""
        parts = b"".join(struct.pack(">i?i", kind, False, -1) + record for kind, record in changes)
        answer = self.call(self.MULTI, parts + struct.pack(">i?i", -1, True, -1))
        if answer[:4] == struct.pack(">i", -1):
            # Each change has a result. Those before the one that failed have code 0.
            for *_, code in struct.iter_unpack(">i?ii", answer[:-9]):
                self._check(code)
            raise RuntimeError("the changes failed without a reason")
        if changes[0][0] == self.CREATE:
            return answer[13:13 + struct.unpack(">i", answer[9:13])[0]].decode()


class Nats(Shareable):
    """A connection with an inbox for answers. Its messages are JSON."""

    NO_MESSAGE = 10037  # a missing stream has the same status, 404, but another `err_code`

    def __init__(self, address, port=4222, **login):
        super().__init__(address, port)
        self.inbox = os.urandom(16).hex()  # unique, because answers go to every client that listens to this name
        self.requests = 0
        self.reply_to: "str | None" = None  # of the last answer
        with self.nothing_sent():
            options = json.dumps({"verbose": False, "no_responders": True, "headers": True, **login})
            self.send(f"CONNECT {options}\r\nSUB {self.inbox} 1\r\nSUB {self.inbox}.* 0\r\n".encode())

    def request(self, subject, content):
        """Publishes a message and returns the answer."""
        return self._decode(*self._exchange(subject, content))

    def _exchange(self, subject: str, message: object) -> tuple[list[str], bytes]:
        """The answer's header lines, which begin with its status, and its content."""
        content = message if isinstance(message, bytes) else json.dumps(message).encode()
        if self.switchboard:
            self.reply_to, headers, answer = self._ask(self.switchboard, subject, content)
            return headers, answer
        self.requests += 1
        inbox = f"{self.inbox}.{self.requests}"
        self.send(f"PUB {subject} {inbox} {len(content)}\r\n".encode() + content + b"\r\n")
        deadline = time.monotonic() + (self.socket.gettimeout() or float("inf"))
        while True:
            kind, *words = self.line().decode().split()
            if kind == "PING":
                if time.monotonic() > deadline:  # each ping restarts the socket's own time-out
                    raise TimeoutError("no reply")
                self.send(b"PONG\r\n")
            elif kind in ("MSG", "HMSG") and words[0].startswith(f"{self.inbox}.") and words[0] != inbox:
                self.read(int(words[-1]) + 2)  # a second answer to an earlier request, as from a second leader
            elif kind == "MSG":
                self.reply_to = words[2] if len(words) > 3 else None
                return [""], self.read(int(words[-1]) + 2)[:-2]
            elif kind == "HMSG":
                self.reply_to = words[2] if len(words) > 4 else None
                answer, headers_size = self.read(int(words[-1]) + 2)[:-2], int(words[-2])
                return answer[:headers_size].decode(errors="replace").split("\r\n"), answer[headers_size:]
            elif kind == "-ERR":
                raise OSError(" ".join(words))

    def _ask(self, switchboard: Switchboard, subject: str, content: bytes) -> "tuple[str | None, list[str], bytes]":
        def publish(inbox: str) -> bytes:
            return f"PUB {subject} {inbox} {len(content)}\r\n".encode() + content + b"\r\n"

        if not subject.startswith("$JS.API.CONSUMER.MSG.NEXT."):
            return switchboard.ask(lambda number: publish(f"{self.inbox}.{number}"))

        # A fetched message keeps its own subject, so only a subscription of its own tells who asked for it.
        def pull(number: int) -> bytes:
            inbox = f"{self.inbox}.pull.{number}"
            return f"SUB {inbox} pull.{number}\r\n".encode() + publish(inbox)

        return switchboard.ask(pull, lambda number: f"UNSUB pull.{number}\r\n".encode())

    def replies(self) -> "Iterator[tuple[int, tuple[str | None, list[str], bytes]]]":
        while True:
            kind, *words = self.line().decode().split()
            if kind == "PING" and self.switchboard:
                self.switchboard.send(b"PONG\r\n")
            elif kind in ("MSG", "HMSG"):
                answer = self.read(int(words.pop()) + 2)[:-2]
                headers_size = int(words.pop()) if kind == "HMSG" else 0
                subject, subscription, *reply_to = words
                prefix, _, number = (subject if subscription == "0" else subscription).rpartition(".")
                if prefix in (self.inbox, "pull"):
                    headers = answer[:headers_size].decode(errors="replace").split("\r\n")
                    yield int(number), (next(iter(reply_to), None), headers, answer[headers_size:])
            elif kind == "-ERR":
                raise OSError(" ".join(words))

    def _decode(self, headers: list[str], content: bytes) -> object:
        status = headers[0].split()[1:]
        # The server's own 503 is bare. Any other comes from a subscriber, which did get the request.
        if " ".join(status).lower() in ("503", "503 no responders") and not content:
            raise Refused("nobody takes this message")
        if status and not status[0].startswith("2"):
            raise RuntimeError("status " + " ".join(status))
        return json.loads(content)

    def get(self, stream, **which):
        """A message of a stream with its offset, from the stream's leader; `None` if there is none."""
        answer = self.request(f"$JS.API.STREAM.MSG.GET.{stream}", which)
        if "message" in answer:
            return answer["message"]["seq"], json.loads(b64decode(answer["message"]["data"]))
        if answer["error"].get("err_code") != self.NO_MESSAGE:
            raise RuntimeError(answer["error"])

    def get_direct(self, stream: str, **which: object) -> "tuple[int, object] | None":
        """The same from any replica of a stream with `allow_direct`. A replica may lag, so `None` proves nothing."""
        headers, content = self._exchange(f"$JS.API.DIRECT.GET.{stream}", which)
        if headers[0].split()[1:2] in (["404"], ["503"]):
            return None
        message = self._decode(headers, content)
        return int(dict(line.split(": ", 1) for line in headers[1:] if line)["Nats-Sequence"]), message

    def fetch(self, stream: str, consumer: str, wait_ns: int = 0) -> "tuple[str, object] | None":
        """The next message of a pull consumer, after the subject that acknowledges it; `None` if none comes within the wait."""
        pull = {"batch": 1, "expires": wait_ns} if wait_ns else {"batch": 1, "no_wait": True}
        headers, content = self._exchange(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", pull)
        if headers[0].split()[1:2] == ["408" if wait_ns else "404"]:
            return None
        message = self._decode(headers, content)
        if not (self.reply_to or "").startswith("$JS.ACK."):
            raise RuntimeError(f"not a message of the consumer: {message}")
        return self.reply_to, message

    def acknowledge(self, subject: str) -> None:
        """Acknowledges a fetched message, and waits for the server's confirmation."""
        self._exchange(subject, b"+ACK")
