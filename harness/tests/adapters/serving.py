"""What `adapter.py` does for every adapter: kept-open connections, threads, watches, `served_by` and actions."""

import json
import socket
import socketserver
import struct
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from subprocess import PIPE, run
from typing import Any
from unittest.mock import Mock, patch

import adapter
from adapter import Compacted, Connection, Pool, Shareable, Shared, Stream
from clients import Http, Nats, ZooKeeper
from stage import HOST, Case, ask, bundled, until


class Pools(Case):
    def setUp(self):
        """A server that replies with the number of the connection, unless a line tells it otherwise."""
        self.seen, accepted = [], []
        seen = self.seen

        class Handler(socketserver.StreamRequestHandler):
            def handle(self):
                accepted.append(self)
                number = len(accepted)
                for line in self.rfile:
                    seen.append(line)
                    if line != b"crash\n":
                        self.wfile.write(b"%d\n" % number)
                    if line != b"hello\n":
                        return

        port = self.listen(Handler)
        self.pool = Pool(lambda: Connection(HOST, port, timeout=60))

    def say(self, word):
        with self.pool.connection() as connection:
            connection.send(word + b"\n")
            return int(connection.line())

    def test_a_connection_is_used_again_but_never_shared(self):
        self.assertEqual([self.say(b"hello"), self.say(b"hello")], [1, 1])
        with self.pool.connection():
            self.assertEqual(self.say(b"hello"), 2)

    def test_a_closed_connection_is_replaced_before_anything_is_sent(self):
        self.say(b"goodbye")
        self.pool.idle[0].socket.recv(1, socket.MSG_PEEK)  # waits for the end
        self.assertEqual(self.say(b"hello"), 2)

    def test_a_failure_after_sending_is_unknown_and_not_retried(self):
        self.say(b"hello")
        with self.unknown():
            self.say(b"crash")
        self.assertEqual(self.seen, [b"hello\n", b"crash\n"])

    def test_a_connection_is_dropped_after_any_error(self):
        self.say(b"hello")
        with self.refused(), self.pool.connection():
            raise adapter.Refused("no")
        self.assertEqual(self.say(b"hello"), 2)

    def test_a_second_answer_of_nats_does_not_answer_the_next_request(self):
        answers = b"MSG box.1 0 1\r\n1\r\nMSG box.1 0 1\r\n7\r\nMSG box.2 0 1\r\n2\r\n"
        with patch("os.urandom", return_value=Mock(hex=lambda: "box")), Nats(HOST, self.scripted(answers)) as client:
            self.assertEqual([client.request("a", 0), client.request("a", 0)], [1, 2])


class Numbered(Shareable):
    """Each line is the number of a request and a word."""

    def replies(self) -> Iterator[tuple[int, bytes]]:
        while True:
            number, word = self.line().split()
            yield int(number), word


class Sharing(Case):
    """The test plays the daemon."""

    def setUp(self) -> None:
        self.threads = ThreadPoolExecutor()
        self.listener = socket.create_server((HOST, 0))
        self.addCleanup(self.listener.close)
        self.listener.settimeout(60)
        self.port = self.listener.getsockname()[1]
        self.shared: Shared[Any] = Shared(lambda: Numbered(HOST, self.port, 60))

    def accept(self) -> Any:
        with self.listener.accept()[0] as accepted:
            accepted.settimeout(60)
            daemon = accepted.makefile("rwb", 0)
        self.addCleanup(daemon.close)
        return daemon

    def say(self) -> bytes:
        with self.shared.connection() as connection:
            return connection.switchboard.ask(lambda number: b"%d\n" % number)

    def asked(self, daemon: Any, number: int) -> Any:
        request = self.threads.submit(self.say)
        self.assertEqual(daemon.readline(), b"%d\n" % number)
        return request

    def connect(self) -> tuple[Any, Any]:
        with self.shared.connection() as connection:
            return self.accept(), connection.switchboard

    def test_each_request_gets_its_own_reply_and_no_late_one(self) -> None:
        daemon, switchboard = self.connect()
        with patch.object(switchboard, "timeout", 0), self.unknown("no reply"):
            self.asked(daemon, 1).result()
        second, third = self.asked(daemon, 2), self.asked(daemon, 3)
        daemon.write(b"1 late\n3 c\n3 again\n2 b\n")
        self.assertEqual([second.result(), third.result()], [b"b", b"c"])

    def test_a_break_leaves_all_open_requests_unknown_and_the_next_one_connects(self) -> None:
        daemon, switchboard = self.connect()
        requests = [self.asked(daemon, 1), self.asked(daemon, 2)]
        daemon.close()
        for request in requests:
            with self.unknown("broke"):
                request.result()
        with self.unknown("broke"):  # a later step of a request that has had an effect
            switchboard.ask(lambda _: b"")
        self.asked(self.connect()[0], 1)

    def test_a_time_out_breaks_a_connection_that_replies_in_order(self) -> None:
        with patch.object(Numbered, "IS_IN_ORDER", True):
            daemon, switchboard = self.connect()
            switchboard.timeout = 0
            with self.unknown("no reply"):
                self.say()
        self.assertEqual(daemon.read(), b"1\n")

    def test_a_request_without_a_connection_is_refused(self) -> None:
        self.listener.close()
        with self.refused():
            self.say()

    def watch(self, _: int) -> Iterator[list[Any]]:
        with self.shared.connection() as connection:
            for word in connection.switchboard.follow(lambda number: b"%d\n" % number, lambda number: b"end %d\n" % number):
                yield [word.decode()]

    def test_a_watch_that_is_closed_or_falls_behind_ends_alone(self) -> None:
        closed, daemon = Stream(self.watch, 1), self.accept()
        self.assertEqual(daemon.readline(), b"1\n")
        slow = Stream(self.watch, 1)
        self.assertEqual(daemon.readline(), b"2\n")
        closed.close()
        self.assertEqual(daemon.readline(), b"end 1\n")

        request, large = self.asked(daemon, 3), "x" * Stream.AHEAD
        daemon.write(f"2 {large}\n2 dropped\n3 c\n".encode())
        self.assertEqual([request.result(), daemon.readline()], [b"c", b"end 2\n"])
        until(lambda: slow.end)
        self.assertEqual([slow.changes()["changes"], slow.is_slow], [{"events": [large]}, False])
        self.assertRaises(adapter.FellBehind, slow.changes)
        self.assertTrue(slow.is_slow)

    def test_zookeeper_has_many_open_requests_in_one_session(self) -> None:
        def call(record: bytes) -> bytes:
            with shared.connection() as session:
                return session.call(ZooKeeper.GET, record)

        shared = Shared(lambda: ZooKeeper(HOST, port=self.port))
        requests = self.threads.map(call, [b"a", b"b"])
        daemon = self.accept()
        daemon.write(struct.pack(">iii", 8, 0, 4000))
        received = b""
        while len(received) < 48 + 2 * 13:
            received += daemon.read(100)
        for _, xid, _, record in struct.iter_unpack(">iiic", received[48:]):
            daemon.write(struct.pack(">ii12xc", 17, xid, record))
        self.assertEqual(list(requests), [b"a", b"b"])


class Responses(Case):
    CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\na\nb\r\n3;x\r\nc\nd\r\n0\r\nTrailer: 1\r\n\r\n"

    def test_each_response_is_read_to_its_end(self):
        rest = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 None\r\n\r\nHTTP/1.1 409 No\r\ncontent-length: 2\r\n\r\nno"
        with Http(HOST, self.scripted(self.CHUNKED + rest)) as client:
            responses = [client.request("PUT", "/", 1) for _ in range(3)]
        self.assertEqual(responses, [(200, b"a\nbc\nd"), (204, b""), (409, b"no")])

    def test_lines_may_span_chunks(self):
        with Http(HOST, self.scripted(self.CHUNKED)) as client:
            client.begin("GET", "/")
            self.assertEqual(list(client.lines()), [b"a", b"bc", b"d"])

    def test_half_a_body_is_unknown(self):
        with Http(HOST, self.scripted(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n1"), 0.05) as client, self.unknown():
            client.request("GET", "/")

    def test_a_connection_that_the_server_will_close_is_not_used_again(self):
        with Http(HOST, self.scripted(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")) as client:
            client.request("GET", "/")
            self.assertFalse(client.is_idle())


class Watches(Case):
    def ended(self, watch):
        stream = Stream(watch, 5)
        until(lambda: stream.end)
        return stream

    def test_events_come_unfiltered_and_before_the_compaction(self):
        def watch(first):
            yield [[first, 1, 2], [first, 1, 2]]
            yield [[first - 1, 1, None]]
            raise Compacted(9)

        stream = self.ended(watch)
        self.assertEqual(stream.changes()["changes"], {"events": [[5, 1, 2], [5, 1, 2], [4, 1, None]]})
        self.assertEqual(stream.changes()["changes"], {"compacted": 9})

    def test_the_end_of_a_stream_is_an_error(self):
        with self.unknown("ended"):
            self.ended(lambda _: iter([])).changes()

    def test_a_stream_waits_for_its_watcher(self):
        def watch(_):
            yield [[1, 1, "x" * Stream.AHEAD]]
            raise AssertionError("it has read on")

        stream = Stream(watch, 1)
        until(lambda: stream.events)
        stream.close()
        self.assertIsInstance(until(lambda: stream.end), OSError)

    def test_closing_wakes_a_stream_that_waits_for_the_system(self):
        port = self.scripted(b"")
        stream = Stream(lambda _: iter([Connection(HOST, port, None).line()]), 1)
        until(lambda: stream.sockets)
        stream.close()
        until(lambda: stream.end)


ADAPTER = """
import threading
from adapter import Refused, serve, served_by

gate = threading.Event()

def watch(first):
    yield [[first, 0, 0]]
    threading.Event().wait()

def forward():
    served_by("n2")
    raise Refused("no")

serve(lambda _: True, {"wait": gate.wait, "go": gate.set, "forward": forward}, watch=watch)
"""


class Serving(Case):
    def setUp(self):
        self.adapter = self.start("timeout", 120, sys.executable, "-c", ADAPTER, stdin=PIPE, stdout=PIPE, text=True)

    def watch(self, watcher, first, **more):
        return ask(self.adapter, type="watch", watcher=watcher, **{"from": first}, **more)["changes"]["events"]

    def test_each_watcher_keeps_its_stream_until_it_opens_another(self):
        self.assertEqual(until(lambda: self.watch(1, 5)), [[5, 0, 0]])
        self.assertEqual(until(lambda: self.watch(2, 6)), [[6, 0, 0]])
        self.assertEqual(self.watch(1, 7), [])
        self.assertEqual(self.watch(1, 8, open=True) or until(lambda: self.watch(1, 9)), [[8, 0, 0]])

    def test_waiting_requests_do_not_block_another(self):
        for _ in range(100):
            print(json.dumps({"src": "c1", "dest": "n1", "body": {"msg_id": 1, "type": "wait"}}), file=self.adapter.stdin)
        self.assertIn(ask(self.adapter, type="go")["type"], ["go_ok", "wait_ok"])

    def test_a_thread_is_used_again(self):
        workers, threads = adapter.Workers(), SimpleQueue()
        for _ in range(2):
            workers.run(lambda: threads.put(threading.current_thread()))
            until(lambda: workers.idle)
        self.assertIs(threads.get(), threads.get())

    def test_a_write_that_was_cut_short_is_continued(self):
        written = []
        with patch("sys.stdout") as stdout:
            stdout.buffer.write = lambda data: written.append(data[:7]) or len(data[:7])
            adapter.write("n1", "c1", {"value": "17:abc"})
        self.assertEqual(json.loads(b"".join(written))["body"], {"value": "17:abc"})

    def test_served_by_belongs_to_one_reply(self):
        self.assertEqual(ask(self.adapter, type="forward")["served_by"], "n2")
        for _ in range(5):
            self.assertNotIn("served_by", ask(self.adapter, type="go"))

    def test_an_action_succeeds_only_with_evidence(self):
        script = "from adapter import *; act({'do': lambda it: wait_for('it', lambda: it, 0)})"
        for words, outcome in [(["do", "done"], (0, "done\n")), (["do", ""], (1, "")), (["undo"], (1, ""))]:
            ended = run([sys.executable, "-c", script, HOST, *words], capture_output=True, text=True, check=False)
            self.assertEqual((ended.returncode, ended.stdout), outcome)
            self.assertNotIn("Traceback", ended.stderr)


class Bundled(Case):
    def test_a_delete_in_zookeeper_refuses_a_cas_that_has_read_before(self):
        session, tree = Mock(), {"/register-a": ("1", 0), "/deletes-a": ("", 3)}
        session.get = tree.get
        pool = Mock(connection=lambda: Mock(__enter__=lambda _: session, __exit__=lambda *_: None))
        zookeeper = bundled("zookeeper", pool=pool)
        zookeeper["delete"]("a")
        session.set.assert_called_with("/deletes-a", "")
        zookeeper["cas"]("a", 1, 2)
        session.check.assert_called_with("/deletes-a", 3)
        session.commit.assert_called_with(session.check(), session.set())
