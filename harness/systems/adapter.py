"""The part that all adapters share: node/PROTOCOL.md on stdin and stdout, with a thread for each open request.

An adapter turns requests into calls to the daemon on its own machine:

    serve(ready, {"read key": read, "write key value": write})

A pattern is the type of a request and the fields that it must have. The function gets their values in this order. If it
returns a dict, that has the fields of the reply. The first pattern that fits is taken; a request that fits none is refused.
A type may have any name, so a description's own workload is served in the same way. transactions.py has `txn` and the bank.

What a function raises decides what the history says, so it has to be exact:
  - `Refused`: the request had no effect, and never will have one.
  - Anything else: nobody knows. For a request that changes nothing, that is a refusal as well.
"""

from __future__ import annotations

import copy
import gc
import itertools
import json
import os
import select
import signal
import socket
import struct
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from queue import Empty, SimpleQueue
from typing import Any, Generic, TypeVar

TIMEOUT = 2.0  # seconds that a call may take; the harness gives up on a request after 5
READS = {"read", "poll", "list_committed_offsets", "load", "list", "watch", "balances", "scan"}  # these change nothing
UNKNOWN, NOT_SUPPORTED, UNAVAILABLE, NO_SUCH_KEY, MISMATCH, CONFLICT = 0, 10, 11, 20, 22, 30
writing = threading.Lock()
restarted = threading.Event()
forked = threading.Event()
reported: list[Any] = []  # the messages that `log` has yielded
C = TypeVar("C", bound="Connection")
S = TypeVar("S", bound="Shareable")
T = TypeVar("T")


class Current(threading.local):
    """What this thread works on."""

    server: str | None = None  # the node that serves its request
    stream: Stream | None = None  # the watch that it reads


current = Current()


class Refused(Exception):
    """The request had no effect, and never will have one."""

    def __init__(self, text, code=UNAVAILABLE):
        super().__init__(text)
        self.code = code


class Compacted(Exception):
    """A watch ends because the system no longer has its next revision. It can still watch from `oldest`."""

    def __init__(self, oldest: int) -> None:
        super().__init__(f"revisions before {oldest} are compacted")
        self.oldest = oldest


class FellBehind(Exception):
    """A watch on a shared connection ends because its watcher does not take its events."""


class Connection:
    """A TCP connection. If it can't be opened, nothing was sent, so the request is refused."""

    def __init__(self, address, port, timeout=TIMEOUT):
        try:
            self.socket = socket.create_connection((address, port), timeout)
        except OSError as error:
            raise Refused(f"no connection to {address}:{port}: {error}") from error
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.socket.makefile("rb")
        if current.stream:
            current.stream.adopt(self.socket)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def is_idle(self) -> bool:
        """Whether it is open, and the other side has neither closed it nor sent anything unasked."""
        if self.file.closed:
            return False
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        return not poll.poll(0)

    @contextmanager
    def nothing_sent(self):
        """For all that comes before the request itself, such as a handshake: if it fails, the request is refused."""
        try:
            yield
        except Exception as error:
            raise Refused(f"no session: {error!r}") from error

    def send(self, data):
        self.socket.sendall(data)

    def read(self, size):
        """Exactly so many bytes."""
        data = self.file.read(size)
        if len(data) < size:
            raise OSError("the connection ended")
        return data

    def unpack(self, layout):
        """Numbers and bytes in this layout of Python's `struct`."""
        return struct.unpack(layout, self.read(struct.calcsize(layout)))

    def line(self):
        """A line without its end."""
        line = self.file.readline()
        if not line.endswith(b"\n"):
            raise OSError("the connection ended")
        return line.rstrip(b"\r\n")


class Adopted(Connection):
    """The connection of a client library that has no time-out for a call. With this, it also fits into a `Pool`."""

    def __init__(self, descriptor: int) -> None:
        self.socket = socket.socket(fileno=os.dup(descriptor))
        self.file = self.socket.makefile("rb")

    @contextmanager
    def deadline(self, seconds: float = TIMEOUT) -> Iterator[None]:
        """Cuts the connection if the block takes longer, so that the library's call fails."""
        timer = threading.Timer(seconds, self.cut)
        begun = time.monotonic()
        timer.start()
        try:
            yield
        except Exception as error:
            if time.monotonic() - begun >= seconds:  # the library would blame the server
                raise TimeoutError(f"no reply within {seconds:g} s") from error
            raise
        finally:
            timer.cancel()

    def cut(self) -> None:
        with suppress(OSError):  # it has ended already
            self.socket.shutdown(socket.SHUT_RDWR)


class Pool(Generic[C]):
    """Connections that stay open between requests: `with pool.connection() as connection:`.

    Nothing is retried. A connection that the daemon has closed is replaced before anything is sent. If it breaks later,
    the outcome is unknown, as on a new one. With a `limit`, a request waits for a free connection, or is refused."""

    def __init__(self, connect: Callable[[], C], limit: int = sys.maxsize) -> None:
        self.connect = connect
        self.free = threading.Semaphore(limit)
        self.idle: deque[C] = deque()

    @contextmanager
    def connection(self) -> Iterator[C]:
        """Lends a connection. After any exception it is closed: a late reply must not answer the next request."""
        if not self.free.acquire(timeout=TIMEOUT):
            raise Refused("all connections are in use")
        try:
            connection = self._take()
            try:
                yield connection
            except BaseException:
                connection.__exit__()
                raise
            self.idle.append(connection)
        finally:
            self.free.release()

    def _take(self) -> C:
        while True:
            try:
                connection = self.idle.pop()
            except IndexError:
                break
            if connection.is_idle():
                return connection
            connection.__exit__()
        return self.connect()


class Shareable(Connection):
    """A connection whose protocol tells which request a reply belongs to. With this, it also fits into `Shared`."""

    IS_IN_ORDER = False  # whether a reply that is missing holds up all later ones
    switchboard: Switchboard | None = None  # while it is shared, all requests go through this

    def replies(self) -> Iterator[tuple[int, Any]]:
        """Reads all replies, each with the number of its request."""
        raise NotImplementedError

    def share(self) -> None:
        """If a client library hands out the replies, replace this and `is_broken`."""
        Switchboard(self)

    def is_broken(self) -> bool:
        return bool(self.switchboard and self.switchboard.failure)


class Switchboard:
    """Numbers the requests on one connection from 1, and has a thread that hands each reply to its request.

    No number is used twice, so a late reply is dropped. Nothing here is a refusal. A request is given as a function from its
    number to its bytes, and so is its `farewell`, which tells the daemon that no more replies are wanted."""

    def __init__(self, connection: Shareable) -> None:
        self.connection = connection
        self.timeout = connection.socket.gettimeout()
        self.sending, self.changing = threading.RLock(), threading.Lock()
        self.requests = 0
        self.inboxes: dict[int, SimpleQueue[Any]] = {}
        self.failure: str | None = None
        # Python has one time-out for both directions, but only sending needs one.
        connection.socket.settimeout(None)
        limit = struct.pack("ll", *divmod(int((self.timeout or TIMEOUT) * 10**6), 10**6))
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, limit)
        connection.switchboard = self  # before the thread, which may need it
        threading.Thread(target=self._read, daemon=True).start()

    def ask(self, request: Callable[[int], bytes], farewell: Callable[[int], bytes] | None = None) -> Any:
        """Sends a request, and returns its first reply."""
        with self._open(request, farewell) as inbox:
            try:
                return self._take(inbox, self.timeout)
            except Empty:
                if self.connection.IS_IN_ORDER:
                    self.fail("another request got no reply in time")
                raise TimeoutError(f"no reply within {self.timeout:g} s") from None

    def follow(self, request: Callable[[int], bytes], farewell: Callable[[int], bytes]) -> Iterator[Any]:
        """Sends a request, and yields all of its replies, without a time-out."""
        with self._open(request, farewell) as inbox:
            if current.stream:
                current.stream.share(inbox)
            while True:
                yield self._take(inbox, None)

    def send(self, data: bytes) -> None:
        with self.sending:
            try:
                self.connection.send(data)
            except OSError as error:  # a part may have been sent, so nothing can follow
                self.fail(repr(error))
                raise

    def fail(self, why: str) -> None:
        """Cuts the connection, and ends all open requests."""
        with self.changing:
            if self.failure is None:
                self.failure = f"the shared connection broke: {why}"
                with suppress(OSError):  # it has ended already
                    self.connection.socket.shutdown(socket.SHUT_RDWR)
                for inbox in self.inboxes.values():
                    inbox.put(OSError(self.failure))
                self.inboxes.clear()

    @contextmanager
    def _open(self, request: Callable[[int], bytes], farewell: Callable[[int], bytes] | None) -> Iterator[SimpleQueue[Any]]:
        inbox: SimpleQueue[Any] = SimpleQueue()
        with self.sending:  # so requests leave in the order of their numbers
            number = self.requests + 1
            data = request(number)
            with self.changing:
                if self.failure:
                    raise OSError(self.failure)
                self.requests, self.inboxes[number] = number, inbox
            self.send(data)
        try:
            yield inbox
        finally:
            with self.changing:
                self.inboxes.pop(number, None)
            if farewell:
                with suppress(OSError):  # the end of the connection says the same
                    self.send(farewell(number))

    @staticmethod
    def _take(inbox: SimpleQueue[Any], timeout: float | None) -> Any:
        found = inbox.get(timeout=timeout)
        if isinstance(found, OSError):
            raise found
        return found

    def _read(self) -> None:
        try:
            for number, found in self.connection.replies():
                with self.changing:
                    if inbox := self.inboxes.get(number):
                        inbox.put(found)
            raise OSError("the replies ended")
        except Exception as error:  # noqa: BLE001 - the open requests get it
            self.fail(repr(error))
        with self.sending:
            self.connection.__exit__()


class Shared(Generic[S]):
    """In place of a `Pool`: one connection that all requests use at once.

    Nothing is retried. If it breaks, the outcome of all its open requests is unknown, and the next request opens another."""

    def __init__(self, connect: Callable[[], S]) -> None:
        self.connect = connect
        self.connecting = threading.Lock()
        self.opened: S | None = None

    @contextmanager
    def connection(self) -> Iterator[S]:
        """Lends a copy of the client, so what that notes about its last reply stays with one request."""
        if not self.connecting.acquire(timeout=TIMEOUT):
            raise Refused("the shared connection is still being opened")
        stream, current.stream = current.stream, None  # a watch must not take the connection with it when it ends
        try:
            if not self.opened or self.opened.is_broken():
                opened = self.connect()
                opened.share()
                self.opened = opened
            lent = copy.copy(self.opened)
        finally:
            current.stream = stream
            self.connecting.release()
        yield lent


class Stream:
    """One watcher's open watch. A thread reads it a little ahead, so a watcher that asks rarely is slow for the system too.

    A shared connection can't wait for one watcher. There, the watch of such a watcher ends, and its later ones are `is_slow`."""

    AHEAD, REPLY_MAX = 16 << 10, 256 << 10  # bytes of events; a single batch may have more
    WAIT, WAIT_FOR_MORE = 0.1, 0.005  # seconds
    PATIENCE = 1.5  # seconds for which events pile up on a shared connection; a watcher that lags pauses for up to 3

    def __init__(self, watch: Callable[[int], Iterator[list[Any]]], first: int, is_slow: bool = False) -> None:
        self.is_slow = is_slow
        self.inbox: SimpleQueue[Any] | None = None  # on a shared connection
        self.changed = threading.Condition()
        self.events: list[Any] = []
        self.size = 0
        self.end: Exception | None = None
        self.is_closed = False
        self.sockets: list[socket.socket] = []
        threading.Thread(target=self._read, args=(watch, first), daemon=True).start()

    def adopt(self, opened: socket.socket) -> None:
        """Notes a connection of the reading thread, so that `close` can wake that thread."""
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        with self.changed:
            self.sockets.append(opened)
            if self.is_closed:
                self.close()

    def share(self, inbox: SimpleQueue[Any]) -> None:
        """The same for its part of a shared connection."""
        with self.changed:
            self.inbox = inbox
            if self.is_closed:
                self.close()

    def close(self) -> None:
        with self.changed:
            self.is_closed = True
            self.changed.notify_all()
            if self.inbox:
                self.inbox.put(OSError("the watch was closed"))
            for opened in self.sockets:
                with suppress(OSError):  # it has ended already
                    opened.shutdown(socket.SHUT_RDWR)

    def changes(self) -> dict[str, Any]:
        """The reply to `watch`: the events since the last one. The end of the stream is reported after its last events."""
        events: list[Any] = []
        size, wait = 0, self.WAIT
        with self.changed:
            while size < self.REPLY_MAX and self.changed.wait_for(lambda: self.events or self.end, wait) and self.events:
                was_full = self.size >= self.AHEAD
                events, size, wait = events + self.events, size + self.size, self.WAIT_FOR_MORE
                self.events, self.size = [], 0
                self.changed.notify_all()
                if not was_full:
                    break
            if events or not self.end:
                return {"changes": {"events": events}}
            # Only now, because a watcher that has moved on or ended does not take its events either.
            self.is_slow |= isinstance(self.end, FellBehind)
            self.close()
        if isinstance(self.end, Compacted):
            return {"changes": {"compacted": self.end.oldest}}
        raise self.end

    def _read(self, watch: Callable[[int], Iterator[list[Any]]], first: int) -> None:
        current.stream = self
        try:
            for events in watch(first):
                with self.changed:
                    self.events += events
                    self.size += len(json.dumps(events)) if events else 0
                    self.changed.notify_all()
                    patience = self.PATIENCE if self.inbox else None
                    if not self.changed.wait_for(lambda: self.size < self.AHEAD or self.is_closed, patience):
                        self.inbox = None  # frees what has piled up
                        raise FellBehind("the watcher is too slow for a shared connection")
                    if self.is_closed:
                        break
            raise OSError("the watch ended")
        except Exception as error:  # noqa: BLE001 - the watcher gets it
            with self.changed:
                self.end = error
                self.changed.notify_all()


class Workers:
    """Threads that are used again. There are as many as there were open requests at once, so no request waits for one."""

    def __init__(self) -> None:
        self.idle: deque[SimpleQueue[Any]] = deque()

    def run(self, task: Callable[..., object], *values: object) -> None:
        """Only one thread may call this."""
        if forked.is_set():  # a fork gets one request at a time
            task(*values)
            return
        if self.idle:
            inbox = self.idle.pop()
        else:
            inbox = SimpleQueue()
            threading.Thread(target=self._work, args=(inbox,), daemon=True).start()
        inbox.put((task, values))

    def _work(self, inbox: SimpleQueue[Any]) -> None:
        while True:
            task, values = inbox.get()
            task(*values)
            self.idle.append(inbox)


class Observer:
    """Reports what this node does. Name each kind of report in `serve(..., reports=[...])`."""

    def __init__(self) -> None:
        self.kinds: list[str] = []
        self.node: str | None = None  # unknown until `init`; temblor knows a node by its pipe
        self.sending = threading.Lock()

    @contextmanager
    def broadcasting(self, message: int | str, group: str | int | None = None) -> Iterator[None]:
        """Reports a broadcast, which the block sends on the node's one ordered channel. Blocks run one at a time, so messages
        leave in the order of their reports. A report can't be taken back, so nothing in the block is a refusal.

        `group` is the topic, partition or key within which the message is ordered."""
        if not self.sending.acquire(timeout=TIMEOUT):
            raise Refused("an earlier broadcast is still being sent")
        try:
            self._report("broadcast", message=number_of(message), group=group)
            with partly_done():
                yield
        finally:
            self.sending.release()

    def deliver(self, message: int | str, position: int | None = None, group: str | int | None = None) -> None:
        """Call this from the thread that receives. `position` counts from 1, in a log that outlives restarts."""
        self._report("deliver", message=message, pos=position, group=group)

    def session(self, group: str | int | None = None) -> None:
        """Reports a new subscription or view, for all groups or for one. Call this before its first delivery."""
        self._report("session", group=group)

    def subscribed(self, group: str | int | None = None) -> None:
        """Like `session`, once the server has confirmed the subscription. It then owes all later messages."""
        self._report("session", group=group, confirmed=True)

    def applied(
        self,
        index: int,
        message: int | str | None = None,
        entry: object = None,
        state: object = None,
        group: str | int | None = None,
    ) -> None:
        """Reports an entry of a replicated log, at the log's own index. It counts as a "deliver".

        Pass either the `message` of a broadcast, or any other command as `entry`. `state` is a hash of the state after it."""
        entry = json.loads(json.dumps(entry, default=repr))  # bytes and dataclasses are not JSON
        state = None if state is None else str(state)
        self._report("deliver", index=index, message=message, entry=entry, state=state, group=group)

    def installed(self, index: int, state: object = None, group: str | int | None = None) -> None:
        """Reports that a snapshot has replaced the state, up to and including this index."""
        self._report("installed", index=index, state=None if state is None else str(state), group=group)

    def state(self, index: int, state: object, group: str | int | None = None) -> None:
        """Reports a hash of the state after all entries at this index."""
        self._report("state-hash", index=index, state=str(state), group=group)

    def started(self) -> None:
        """Reports that the replica has restarted, though the adapter has not. It may now apply its log again."""
        self._report("program-start")

    def leader(self, term: int | None = None, group: str | None = None) -> None:
        self._report("leader", term=term, group=group)

    def follows(self, term: int | None, leader: str, group: str | None = None) -> None:
        self._report("follows", term=term, leader=leader, group=group)

    def vote(self, term: int, candidate: str, group: str | None = None) -> None:
        self._report("vote", term=term, group=group, **{"for": candidate})

    def steps_down(self, term: int | None = None, group: str | None = None) -> None:
        self._report("steps-down", term=term, group=group)

    def works(self, group: str | None = None) -> None:
        """Reports a piece of a leader's work. Such reports then decide when this node leads."""
        self._report("works", group=group)

    def _report(self, kind: str, **fields: object) -> None:
        body = {"type": kind, **{name: value for name, value in fields.items() if value is not None}}
        write(self.node or "", "observer", body)  # even before `init_ok`: a kill would destroy a report that waits


observer = Observer()


def number_of(message: int | str) -> int:
    """The number of a message. With `large-payloads`, some messages are long texts that begin with their number."""
    return int(message.partition(":")[0]) if isinstance(message, str) else message


def decode_message(data: bytes) -> int | str:
    """The message that was sent as `str(message).encode()`. A payload stays as it came, so that temblor can check it."""
    return int(data) if data.isdigit() else data.decode(errors="replace")


def is_slow_watcher() -> bool:
    """In `watch`: whether this watcher has fallen behind on a shared connection, and so needs one of its own."""
    return bool(current.stream and current.stream.is_slow)


def http(address, port, method, path, body=None, timeout=TIMEOUT):
    """Makes one HTTP request with a JSON body on a new connection, and returns the response. It follows no redirect."""
    from http.client import HTTPConnection  # only here, because it doubles the time that an action needs to start

    connection = HTTPConnection(address, port)
    connection.sock = Connection(address, port, timeout).socket
    # A server that leaves the body of a GET unread resets the connection, which can destroy its response.
    connection.request(method, path, None if method == "GET" and body is None else json.dumps(body))
    return connection.getresponse()


def expect(value, found):
    """Refuses a `cas` that has found another value, or none."""
    if found is None:
        raise Refused("no such key", NO_SUCH_KEY)
    if found != value:
        if str(value) == (found.decode(errors="replace") if isinstance(found, bytes) else str(found)):
            raise TypeError(f"{found!r} and {value!r} differ only in type: convert the value that the store returns")
        raise Refused(f"the value is {found}", MISMATCH)


@contextmanager
def partly_done() -> Iterator[None]:
    """For the steps after a request's first change: if one is refused, the outcome of the request is unknown."""
    try:
        yield
    except Refused as error:
        raise RuntimeError(f"refused after an earlier step: {error}") from error


def is_restart() -> bool:
    """Whether this node has run before. If so, `ready` must not create tables or streams: that would hide their loss."""
    return restarted.is_set()


def served_by(node: str) -> None:
    """Records which node serves the current request, by name or address, if it is not this one: after a redirect, say."""
    current.server = node


def write(source, dest, body):
    line = json.dumps({"src": source, "dest": dest, "body": body}).encode() + b"\n"
    with writing:
        # With PYTHONUNBUFFERED, a pause of the machine cuts a long write short, and `print` would lose the rest.
        while line:
            line = line[sys.stdout.buffer.write(line):]
        sys.stdout.flush()


def reply(request, kind, /, **fields):
    body = {"type": kind, "in_reply_to": request["body"]["msg_id"], **fields}
    if current.server:
        body["served_by"], current.server = current.server, None
    write(request["dest"], request["src"], body)


def start(request, ready, log):
    """Answers `init` as soon as the daemon serves requests. The harness decides how long that may take."""
    if request["body"].get("incarnation", 1) > 1:
        restarted.set()
    while True:
        try:
            if ready(request["body"]["node_ids"]):
                break
        except Exception as error:  # the daemon is still starting
            print("not ready:", repr(error)[:200], file=sys.stderr, flush=True)
        time.sleep(0.1)
    observed = [kind for kind in request["body"].get("observe", []) if kind in observer.kinds or (log and kind == "deliver")]
    reply(request, "init_ok", observe=observed + (["reread"] if log and "deliver" in observed else []))
    if log and "deliver" in observed:
        report(request["dest"], log)


def report(node, log):
    """Reports each message of the log once, with its position. If the log breaks off, it is read from the beginning again."""
    while True:
        try:
            for position, message in enumerate(log(), 1):
                if position > len(reported):
                    write(node, "observer", {"type": "deliver", "message": message, "pos": position})
                    reported.append(message)
        except Exception as error:
            print("the log broke off:", repr(error)[:200], file=sys.stderr, flush=True)
        time.sleep(0.1)


def reread(request: dict[str, Any], log: Callable[[], Iterator[Any]]) -> None:
    """Reads the log again at the end of a run. Reports each position whose message has changed, and the last one."""
    expected = list(reported)
    found: list[Any] = []

    def read() -> None:
        try:
            for message in itertools.islice(log(), len(expected)):
                found.append(message)  # one by one, because a shorter log never ends
        except Exception as error:  # noqa: BLE001 - a shorter log proves nothing
            print("the log broke off:", repr(error)[:200], file=sys.stderr, flush=True)

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    reader.join(TIMEOUT)
    pairs = list(zip(expected, found))
    shift = expected.index(found[0]) if pairs and found[0] in expected else 0
    if shift and all(before == message for before, message in zip(expected[shift:], found)):
        pairs = []  # the log has only dropped its oldest messages
    for position, (before, message) in enumerate(pairs, 1):
        if message != before or position == len(pairs):
            observer.deliver(message, position)
    reply(request, "reread_ok")


def answer(request, requests):
    body = request["body"]
    kind = body["type"]
    try:
        for pattern, function in requests.items():
            wanted, *fields = pattern.split()
            if wanted == kind and all(field in body for field in fields):
                returned = function(*[body[field] for field in fields])
                return reply(request, kind + "_ok", **(returned if isinstance(returned, dict) else {}))
        raise Refused(f"{kind} with these fields is not supported", NOT_SUPPORTED)
    except Refused as error:
        reply(request, "error", code=error.code, text=str(error)[:500])
    except Exception as error:
        reply(request, "error", code=UNAVAILABLE if changes_nothing(body) else UNKNOWN, text=repr(error)[:500])


def changes_nothing(body: dict[str, Any]) -> bool:
    if body["type"] == "txn" and "TEMBLOR_READS" not in os.environ:  # otherwise it is a description's own request
        return all(step[0] == "r" for step in body["txn"])
    return body["type"] in READS


def fork_here() -> None:
    """Lets `temblor explore` skip Python's start: each crash state gets a fork of the process as it is now.

    Call it after the imports, before anything touches the data directory. In other runs it does nothing."""
    if not os.environ.pop("TEMBLOR_FORK", None) or len(os.listdir("/proc/self/task")) > 1:  # a fork would lack the other threads
        return
    gc.freeze()  # so that no collection copies all pages
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    os.write(1, b"fork-server %d\n" % os.getpid())
    while signal.sigwait([signal.SIGUSR1]) and (child := os.fork()):
        if os.waitpid(child, 0)[1] != signal.SIGKILL:
            os._exit(1)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    forked.set()


def serve(ready, requests, log=None, watch=None, reports=(), close=None):
    """Serves requests until stdin ends.

    `ready` gets the names of all nodes. It is called until it returns something true.
    `log`, if there is one, yields all messages in their order, from the first, and goes on to wait for new ones. It is
    called again at the end of a run.
    `watch`, if there is one, gets a revision, and yields the changes from there on as the system sends them: lists of
    `[revision, key, value]`, with `None` for a delete. It may raise `Compacted`.
    `reports` names what the adapter tells `observer`: "broadcast", "deliver", "leader", "follows", "vote", "steps-down".
    `close`, if there is one, closes a library's store when stdin ends or SIGTERM comes."""

    def end(*_: object) -> None:
        if close:
            close()
        os._exit(0)  # nobody waits for requests that are still open

    if close:
        signal.signal(signal.SIGTERM, end)
    observer.kinds = list(reports)
    if "TEMBLOR_READS" in os.environ:  # the description defines the requests, so their names say nothing
        READS.clear()
        READS.update(os.environ["TEMBLOR_READS"].split(","))
    workers = Workers()
    streams: dict[int, Stream] = {}
    for line in sys.stdin:
        request = json.loads(line)
        body = request["body"]
        if body["type"] == "init":
            observer.node = request["dest"]
            workers.run(start, request, ready, log)
        elif body["type"] == "topology":
            workers.run(reply, request, "topology_ok")
        elif body["type"] == "reread" and request["src"] == "c0":
            workers.run(reread, request, log)
        elif body["type"] == "watch" and watch:
            # Chosen here, in the order of the requests: one that was given up must not take events from a later stream.
            stream = streams.get(body["watcher"])
            if stream and body.get("open"):
                stream.close()
            if not stream or stream.is_closed:
                stream = streams[body["watcher"]] = Stream(watch, body["from"], bool(stream and stream.is_slow))
            workers.run(answer, request, {"watch": stream.changes})
        else:
            workers.run(answer, request, requests)
    end()


def wait_for(what: str, look: Callable[[], T | None], seconds: float = 5) -> T:
    """For an action that the daemon only begins: calls `look` until it returns something true, and returns that."""
    deadline = time.monotonic() + seconds
    while not (found := look()):
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited {seconds} s for {what}")
        time.sleep(0.05)
    return found


def act(actions: dict[str, Callable[..., str]]) -> None:
    """The main function of a script for actions: `SCRIPT ADDRESS ACTION [ARGUMENT...]`.

    An action returns one line of evidence, or raises if it did not happen."""
    if len(sys.argv) < 3 or sys.argv[2] not in actions:
        sys.exit(f"usage: {sys.argv[0]} ADDRESS {'|'.join(actions)} [ARGUMENT...]")
    try:
        print(actions[sys.argv[2]](*sys.argv[3:]))
    except (Refused, RuntimeError, OSError) as error:
        sys.exit(f"{sys.argv[2]} failed: {error}")
