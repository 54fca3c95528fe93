"""The clients and the bundled adapters refuse a request only if it had no effect."""

import os
import shutil
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice
from unittest.mock import MagicMock, Mock, patch

import adapter
from clients import Http, Nats, PostgreSQL, Redis, ZooKeeper
from stage import HOST, Case, bundled, free_port, until
from stores import Transactions


class Scripted(Case):
    def sql(self, kind, fields):
        ready, fields = b"Z\0\0\0\5I", fields.encode() + b"\0\0"
        port = self.scripted(ready + kind + struct.pack(">i", len(fields) + 4) + fields + ready)
        with PostgreSQL(HOST, "user", "db", port) as session:
            return session.query("UPDATE")

    def test_only_listed_sql_states_are_refusals(self):
        for state in ["40003", "08007", "08006", "08P01", "57P01", "57014", "58030", "XX000", "ZZ123", ""]:
            with self.subTest(state), self.unknown("why"):
                self.sql(b"E", f"VERROR\0C{state}\0Mwhy")
        for state, code in {"40001": 30, "40P01": 30, "23505": 11, "25006": 11, "42601": 11}.items():
            with self.subTest(state), self.refused(code):
                self.sql(b"E", f"SERROR\0C{state}\0Mwhy")

    def test_an_ordinary_warning_is_no_error(self):
        self.assertEqual(self.sql(b"N", "VWARNING\0C01000\0Mhello"), [])

    def test_errors_of_redis_proxies_are_unknown(self):
        for error in [b"-ERR upstream timed out\r\n", b"-TIMEOUT no quorum\r\n", b"!3\r\nERR\r\n"]:
            with Redis(HOST, self.scripted(error)) as redis, self.unknown():
                redis.call("SET", "a", 1)

    def nats(self, headers, content):
        headers += b"\r\n\r\n"
        message = b"HMSG inbox 1 %d %d\r\n%s\r\n" % (len(headers), len(headers + content), headers + content)
        with Nats(HOST, self.scripted(message)) as client:
            return client.request("subject", 1)

    def test_a_nats_reply_with_headers_is_a_reply(self):
        self.assertEqual(self.nats(b"NATS/1.0\r\nTrace: 503", b'{"seq":4}'), {"seq": 4})
        with self.unknown("408"):
            self.nats(b"NATS/1.0 408 Request Timeout", b"")

    def test_pings_do_not_prolong_the_wait_for_a_nats_reply(self):
        with Nats(HOST, self.scripted(b"PING\r\n" * 2)) as client, patch("clients.time") as clock, self.unknown("no reply"):
            clock.monotonic.side_effect = [0, 1, 3]
            client.request("subject", 1)

    def test_half_a_commit_of_offsets_is_unknown(self):
        nats = bundled("nats", publish=Mock(side_effect=[1, adapter.Refused("down")]))
        with self.unknown():
            nats["commit_offsets"]({"a": 1, "b": 2})

    def test_a_stream_has_at_most_five_replicas(self):
        nats = bundled("nats", pool=MagicMock())
        nats["create_stream"](7)
        self.assertEqual(nats["pool"].connection().__enter__().request.call_args.args[1]["num_replicas"], 5)

    def zookeeper(self, record):
        packets = [struct.pack(">ii", 0, 4000), bytes(16) + record]
        return ZooKeeper(HOST, port=self.scripted(b"".join(struct.pack(">i", len(p)) + p for p in packets)))

    def test_only_a_conflict_refuses_zookeepers_changes(self):
        for code, outcome in [(-103, self.refused), (-110, self.refused), (-4, self.unknown), (-7, self.unknown)]:
            results = b"".join(struct.pack(">i?ii", -1, False, each, each) for each in (0, code, -2))
            with self.zookeeper(results + struct.pack(">i?i", -1, True, -1)) as session, outcome():
                session.commit(*[session.set("/a", 1)] * 3)

    def test_a_node_without_data_has_its_version(self):
        with self.zookeeper(struct.pack(">i32xi32x", -1, 7)) as session:
            self.assertEqual(session.get("/a"), ("", 7))

    def test_a_stale_copy_does_not_refuse_zookeepers_cas(self):
        zookeeper = bundled("zookeeper", "local", pool=MagicMock())
        session = zookeeper["pool"].connection().__enter__()
        session.get.side_effect = lambda _: ("2", 8) if session.commit.called else ("1", 7)
        zookeeper["cas"]("a", 2, 3)
        session.set.assert_called_with("/register-a", "3", 8)

    def test_a_failed_comparison_in_etcd_is_never_acknowledged(self):
        failed = {"responses": [{"response_range": {"kvs": [{"value": "IDE="}]}}]}  # " 1"
        with self.refused():
            bundled("etcd", call=Mock(return_value=failed))["cas"]("a", 1, 2)

    def test_the_same_number_as_text_is_no_mismatch(self):
        for found in ["3", b"3"]:
            self.assertRaises(TypeError, adapter.expect, 3, found)


class RealRedis(Case):
    def setUp(self):
        port = free_port()
        self.start("redis-server", "--bind", HOST, "--port", port, "--dir", self.folder(), "--save", "")
        redis = until(lambda: Redis(HOST, port, timeout=30))
        self.addCleanup(redis.__exit__)
        self.call = redis.call

    def test_answers_have_their_types(self):
        answers = [self.call("SETNX", "a", b"1"), self.call("SETNX", "a", 2), self.call("MGET", "a", "b")]
        self.assertEqual(answers, [1, 0, ["1", None]])
        self.assertIsNone(self.call("BLPOP", "list", 0.01))
        with self.refused():
            self.call("SADD", "a", 1)

    def test_a_script_can_fail_after_a_write(self):
        for end in ["redis.call('SADD', 'a', 1)", "return redis.error_reply('READONLY no')", "error('no')"]:
            with self.unknown():
                self.call("eval", f"redis.call('INCR', 'a') {end}", 0)
        self.assertEqual(self.call("GET", "a"), "3")

    def test_a_transaction_can_fail_in_part(self):
        for command in ["MULTI", "SET a 1", "SADD a 1", "SET a 2"]:
            self.call(*command.split())
        with self.unknown("WRONGTYPE"):
            self.call("EXEC")
        self.assertEqual(self.call("GET", "a"), "2")

    def test_an_aborted_transaction_is_refused(self):
        for command in ["WATCH a", "SET a 1", "MULTI", "SET a 2"]:
            self.call(*command.split())
        with self.refused():
            self.call("EXEC")

    def test_a_dequeued_zero_is_no_empty_queue(self):
        dequeue = bundled("redis", pass_on=self.call)["dequeue"]
        self.call("RPUSH", "queue", 0)
        self.assertEqual([dequeue(), dequeue()], [{"value": 0}, {"value": None}])

    def test_only_a_master_compares(self):
        cas = bundled("redis", ask_master=self.call)["cas"]
        self.call("SET", "register/a", 0)
        with self.refused(22):
            cas("a", 1, 2)
        self.call("REPLICAOF", HOST, self.scripted(b""))
        with self.refused(11):
            cas("a", 1, 2)


class RealNats(Case):
    def setUp(self):
        port = free_port()
        self.start("nats-server", "-a", HOST, "-p", port, "-js", "-sd", self.folder())
        self.client = until(lambda: Nats(HOST, port))
        self.addCleanup(self.client.__exit__)
        self.nats = bundled("nats", Nats=lambda address: Nats(address, port))

    def test_a_lost_stream_is_neither_empty_nor_created_again(self):
        self.nats["create_stream"](1)
        self.assertEqual(self.nats["read"]("a", 0), [])
        self.client.request("$JS.API.STREAM.DELETE.S", {})
        with self.refused():
            self.nats["is_ready"](["n1"])
        with self.unknown("stream not found"):
            self.nats["read"]("a", 0)

    def test_a_replica_returns_the_same_messages_as_the_leader(self):
        self.nats["create_stream"](1)
        sent = [(self.nats["publish"]("log.a", message), message) for message in [7, "eight", 9]]
        self.assertEqual(self.nats["read"]("a", 0), sent)
        self.assertEqual(self.client.get_direct("S", seq=sent[1][0], next_by_subj="log.a"), sent[1])
        self.assertIsNone(self.client.get_direct("S", seq=sent[2][0] + 1, next_by_subj="log.a"))

    def test_a_message_stays_in_the_work_queue_until_it_is_acknowledged(self):
        self.nats.update(IS_QUEUE=True, ACK_WAIT_NS=10**8)
        self.nats["create_stream"](1)
        self.assertEqual(self.nats["dequeue"](), {"value": None})
        self.nats["publish"]("queue", 7)
        self.assertEqual(until(lambda: self.client.fetch("S", "workers"))[1], 7)
        self.assertEqual(until(lambda: self.nats["dequeue"]()["value"]), 7)
        until(lambda: self.client.get("S", last_by_subj="queue") is None)

    def test_many_requests_share_one_connection(self) -> None:
        connect = Mock(wraps=self.nats["Nats"])
        self.nats.update(IS_QUEUE=True, ACK_WAIT_NS=10**12, Nats=connect)
        self.nats["create_stream"](1)
        with ThreadPoolExecutor(8) as threads:
            offsets = list(threads.map(lambda value: self.nats["publish"]("queue", value), range(40)))
            self.assertEqual([self.client.get("S", seq=offset)[1] for offset in offsets], list(range(40)))
            self.assertCountEqual(threads.map(lambda _: self.nats["dequeue"]()["value"], offsets), range(40))
        until(lambda: self.client.get("S", last_by_subj="queue") is None)
        connect.assert_called_once()

    def test_an_error_is_no_acknowledgement(self):
        self.client.request("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["a"], "max_msg_size": 1})
        with self.unknown("exceeds"):
            self.nats["publish"]("a", 1000)


class RealEtcd(Case, Transactions):
    def setUp(self):
        self.port, peer = free_port(), f"http://{HOST}:{free_port()}"
        client = f"http://{HOST}:{self.port}"
        urls = {"listen-client": client, "advertise-client": client, "listen-peer": peer, "initial-advertise-peer": peer}
        flags = [f"--{name}-urls={url}" for name, url in urls.items()]
        self.start("etcd", f"--data-dir={self.folder()}", f"--initial-cluster=default={peer}", *flags, "--heartbeat-interval=10",
                   "--election-timeout=100", env={"PATH": os.environ["PATH"]})
        self.etcd = self.variant()
        self.begin = self.etcd["begin"]
        until(self.is_ready)

    def is_ready(self):
        with suppress(RuntimeError):  # it listens before it has a leader
            return self.etcd["read"]("ready")

    def variant(self, *words):
        return bundled("etcd", *words, PORT=self.port, pool=adapter.Pool(lambda: Http(HOST, self.port, 60)))

    def compact(self):
        self.etcd["call"]("kv/compaction", revision=self.etcd["listing"]()["listing"]["revision"], physical=True)

    def test_a_watch_sees_deletes_and_is_told_of_a_compaction(self):
        put = self.etcd["revision"](self.etcd["call"]("kv/put", **self.etcd["pair"]("watched/4", "17:x")))
        self.assertEqual([self.etcd["remove"](4), self.etcd["remove"](4)], [{"revision": put + 1}, {"revision": None}])
        self.assertEqual(next(filter(None, self.etcd["watch"](put))), [[put, 4, "17:x"], [put + 1, 4, None]])
        self.compact()
        with self.assertRaises(adapter.Compacted) as caught:
            list(self.etcd["watch"](put))
        self.assertEqual(caught.exception.oldest, put + 1)

    def test_watchers_share_one_stream_unless_they_are_slow(self) -> None:
        def put(value: int) -> list[int]:
            return [self.etcd["revision"](self.etcd["call"]("kv/put", **self.etcd["pair"]("watched/4", value))), 4, value]

        first = put(1)
        streams = [adapter.Stream(self.etcd["watch"], first[0], is_slow) for is_slow in [False, False, True]]
        for stream in streams:
            self.addCleanup(stream.close)
            self.assertEqual(until(lambda stream=stream: stream.changes()["changes"]["events"]), [first])
        self.assertEqual([len(stream.sockets) for stream in streams], [0, 0, 1])
        streams[0].close()
        second = put(2)
        self.assertEqual(until(lambda: streams[1].changes()["changes"]["events"]), [second])
        self.assertEqual(self.etcd["watches"].opened.switchboard.requests, 2)

    def test_a_listing_has_all_pages(self):
        self.etcd["PAGE"] = 2
        for key in [1, 10, 11, 2, 3]:
            self.etcd["call"]("kv/put", **self.etcd["pair"](f"watched/{key}", key))
        self.assertEqual(self.etcd["listing"]()["listing"]["entries"], [[key, key] for key in [1, 10, 11, 2, 3]])

    def test_the_log_survives_a_compaction(self):
        def broadcast(message):
            self.etcd["call"]("kv/put", **self.etcd["pair"](f"message/{message}", message))

        for message in [3, 1, 2]:
            broadcast(message)
        self.compact()
        log = self.etcd["log"]()
        self.assertEqual(list(islice(log, 3)), [3, 1, 2])
        broadcast(4)
        self.assertEqual(next(log), 4)

    def test_only_the_holder_renews_and_stores(self):
        for etcd, acquire in [(self.etcd, "acquire"), (self.variant("lock-call"), "wait_for_lock")]:
            old = etcd[acquire](1, 600_000)["token"]
            etcd["release"](1, old)
            new = etcd[acquire](1, 600_000)["token"]
            etcd["renew"](1, new, 600_000)
            etcd["store"](1, new, 5)
            for request in ["renew", "store"]:
                with self.subTest(acquire, request=request), self.refused(22):
                    etcd[request](1, old, 6)
            self.assertEqual(etcd["get"]("resource/1"), {"value": 5})
        self.variant("unfenced")["store"](1, old, 6)
        self.assertEqual(self.etcd["get"]("resource/1"), {"value": 6})


class RealPostgreSQL(Case, Transactions):
    @classmethod
    def setUpClass(cls):
        folder, cls.port = cls.folder(), free_port()
        options = {"cwd": folder, "env": {"PATH": os.environ["PATH"]}}
        if os.getuid() == 0:
            shutil.chown(folder, "nobody")
            options["user"] = "nobody"
        subprocess.run(["initdb", "-D", "db", "-U", "me", "-A", "trust", "--no-sync"], check=True, **options)
        settings = ["--synchronous_standby_names=absent", "--synchronous_commit=local"]
        cls.start("postgres", "-D", "db", "-F", "-h", HOST, "-p", cls.port, "-k", "", *settings, **options)
        until(lambda: cls.query("SELECT 1"))
        cls.query("CREATE TABLE registers (key bigint PRIMARY KEY, value text)")
        pool = adapter.Pool(cls.connect)
        cls.begin = staticmethod(bundled("postgresql", pool=pool)["begin"])
        cls.addClassCleanup(lambda: [session.__exit__() for session in pool.idle])  # or the server would not shut down

    @classmethod
    def connect(cls):
        session = PostgreSQL(HOST, "me", "postgres", cls.port)
        session.socket.settimeout(60)
        return session

    @classmethod
    def query(cls, sql):
        with cls.connect() as session:
            return session.query(sql)

    def test_an_error_after_a_commit_is_unknown(self):
        with self.refused():
            self.query("INSERT INTO registers VALUES (1) ON CONFLICT DO NOTHING; SELECT 1/0")
        with self.unknown("22012"):
            self.query("BEGIN; INSERT INTO registers VALUES (2); COMMIT; SELECT 1/0")
        with self.unknown("22012"):
            self.query("DO $$ BEGIN INSERT INTO registers VALUES (3); COMMIT; PERFORM 1/0; END $$")
        self.assertEqual(self.query("SELECT key FROM registers WHERE key <= 3 ORDER BY key"), ["2", "3"])

    def test_the_commit_of_a_failed_transaction_is_refused(self):
        with PostgreSQL(HOST, "me", "postgres", self.port) as session:
            for sql in ["BEGIN; SELECT 1/0", "COMMIT"]:
                with self.refused():
                    session.query(sql)
            session.query("ROLLBACK")

    def test_a_commit_that_gave_up_on_its_standby_is_unknown(self):
        with ThreadPoolExecutor() as pool:
            commit = pool.submit(self.query, "SET synchronous_commit = on; INSERT INTO registers VALUES (4)")
            until(lambda: self.query("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"))
            with self.unknown("synchronous replication"):
                commit.result()

    def test_cas_reports_what_it_found(self):
        postgresql = bundled("postgresql", query=self.query)
        with self.refused(20):
            postgresql["cas"](5, 1, 0)
        postgresql["write"](5, 1)
        postgresql["cas"](5, 1, 0)
        with self.refused(22):
            postgresql["cas"](5, 1, 0)
        postgresql["cas"](5, 0, "6:large")
        self.assertEqual(postgresql["read"](5), {"value": "6:large"})
        postgresql["delete"](5)
        self.assertEqual(postgresql["read"](5), {"value": None})
