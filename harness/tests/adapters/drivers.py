"""How adapters use PyMongo, psycopg, pika and paho. The libraries are replaced, so none has to be installed."""

import importlib
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import MagicMock, Mock, patch

from adapter import Adopted, Pool, observer
from stage import Case


class LibraryError(Exception):
    def __init__(self, labels: tuple[str, ...] = (), **fields: object) -> None:
        super().__init__("why")
        self.has_error_label = labels.__contains__
        vars(self).update(fields)


class NoServer(LibraryError):
    pass


class Answered(LibraryError):
    pass


def adapter_of(system: str, **libraries: Any) -> Any:
    with patch.dict(sys.modules, libraries), patch("sys.argv", [system, "a,b,c"]):
        return importlib.import_module(system)


class Connections(Case):
    def test_a_call_without_a_time_out_ends_at_the_deadline(self) -> None:
        library, server = socket.socketpair()
        with library, server, Adopted(library.fileno()) as adopted:
            with adopted.deadline(60):
                server.send(b"1")
                self.assertEqual(library.recv(1), b"1")
            self.assertTrue(adopted.is_idle())
            with self.unknown("no reply within 0 s"), adopted.deadline(0):
                raise LibraryError(received=library.recv(1))
            self.assertFalse(adopted.is_idle())

    def test_a_request_that_gets_no_connection_is_refused(self) -> None:
        pool: Pool[Any] = Pool(Mock(side_effect=[OSError("down"), MagicMock()]), limit=1)
        with self.unknown("down"), pool.connection():
            pass
        with patch("adapter.TIMEOUT", 0), pool.connection(), self.refused(), pool.connection():
            pass


class Mosquitto(Case):
    def test_a_waiting_broadcast_does_not_overtake_those_that_paho_repeats(self) -> None:
        paho = MagicMock()
        adapter = adapter_of("mosquitto", **{"paho": paho, "paho.mqtt": paho}).Client("broker", "n1")
        paho.client.Client().on_subscribe()
        events: list[str] = []
        is_publishing = threading.Event()

        def publish(*_: object) -> Mock:
            is_publishing.set()
            # Without the lock, this is enough time to reconnect.
            time.sleep(0.1)
            events.append("publishes")
            return Mock(rc=paho.client.MQTT_ERR_SUCCESS)

        paho.client.Client().publish = publish
        with patch.object(observer, "_report"), ThreadPoolExecutor() as pool:
            broadcast = pool.submit(adapter.broadcast, 1)
            self.assertTrue(is_publishing.wait(60))
            paho.client.Client().on_disconnect()
            events.append("reconnects")
            broadcast.result()

        self.assertEqual(events, ["publishes", "reconnects"])
        with self.refused():
            adapter.broadcast(2)


class MongoDB(Case):
    def setUp(self) -> None:
        errors = Mock(ServerSelectionTimeoutError=NoServer, OperationFailure=Answered)
        self.mongodb = adapter_of("mongodb", pymongo=MagicMock(errors=errors, monitoring=Mock(CommandListener=object)))
        self.session = self.mongodb.client.start_session().__enter__()

    def test_a_write_is_refused_only_if_it_was_never_sent(self) -> None:
        self.mongodb.registers.update_one.side_effect = [NoServer(), Answered(code=10107), LibraryError()]
        with self.refused():
            self.mongodb.Documents().write(1, 2)
        for _ in range(2):
            self.assertRaises(LibraryError, self.mongodb.Documents().write, 1, 2)

    def test_a_write_of_the_same_value_changes_the_document(self) -> None:
        self.mongodb.Documents().write(1, 2)
        self.assertIn("$inc", self.mongodb.registers.update_one.call_args.args[1])

    def test_a_commit_is_refused_only_after_an_abort(self) -> None:
        transient = ("TransientTransactionError",)
        self.session.commit_transaction.side_effect = Answered(transient, code=251)
        with self.refused(30), self.mongodb.begin([]):
            pass
        for error in [Answered(code=251), Answered(transient, code=189), NoServer(transient), LibraryError()]:
            self.session.commit_transaction.side_effect = error
            with self.subTest(vars(error)), self.assertRaises(LibraryError), self.mongodb.begin([]):
                pass

    def test_a_transaction_that_fails_earlier_is_not_committed(self) -> None:
        with self.refused(), self.mongodb.begin([]):
            raise LibraryError
        self.session.commit_transaction.assert_not_called()


class Patroni(Case):
    def setUp(self) -> None:
        self.patroni = adapter_of("patroni", psycopg=Mock(Error=LibraryError, OperationalError=NoServer))

    def test_only_a_conflict_proves_a_rollback(self) -> None:
        for state in ["40001", "40P01", "40003", "57P01", "08006", None]:
            own = MagicMock()
            own.session.execute.side_effect = LibraryError(sqlstate=state)
            with self.subTest(state), self.refused(30) if state in ("40001", "40P01") else self.unknown("why"):
                self.patroni.Session.query(own, "COMMIT")

    def test_a_commit_that_stopped_waiting_for_the_standby_is_unknown(self) -> None:
        own = MagicMock(warnings=[])
        own.session.execute = lambda _: own.warnings.append("canceling wait for synchronous replication")
        with self.unknown("canceling wait"):
            self.patroni.Session.query(own, "COMMIT")

    def test_a_comparison_counts_only_after_a_commit_that_waits_for_the_standby(self) -> None:
        session = MagicMock(host="a", query=Mock(return_value=["3"]))
        self.patroni.pool = Pool(lambda: session)
        with self.refused(22):
            self.patroni.cas(1, 2, 4)
        self.assertEqual([call.args[0] for call in session.query.call_args_list[-2:]], [self.patroni.CONFIRM, "COMMIT"])

    def test_a_silent_host_is_not_asked_first_again(self) -> None:
        self.patroni.psycopg.connect.side_effect = NoServer()
        for hosts in ["a,b,c", "b,c,a"]:
            with self.refused():
                self.patroni.Session()
            self.assertEqual(self.patroni.psycopg.connect.call_args.kwargs["host"], hosts)


class RabbitMQ(Case):
    def setUp(self) -> None:
        self.rabbitmq = adapter_of("rabbitmq", pika=Mock(exceptions=Mock(AMQPError=LibraryError, UnroutableError=Answered)))
        self.channel = MagicMock()
        self.rabbitmq.pool = Pool(lambda: self.channel)

    def test_only_a_returned_message_is_refused(self) -> None:
        self.channel.basic_publish.side_effect = [Answered(), LibraryError()]
        with self.refused():
            self.rabbitmq.enqueue(1)
        self.assertRaises(LibraryError, self.rabbitmq.enqueue, 1)

    def test_a_fetched_message_is_returned_even_if_its_acknowledgement_fails(self) -> None:
        self.channel.basic_get.side_effect = [(Mock(), None, b"0"), (None, None, None), LibraryError()]
        self.channel.basic_ack.side_effect = LibraryError()
        self.assertEqual([self.rabbitmq.dequeue(), self.rabbitmq.dequeue()], [{"value": 0}, {"value": None}])
        with self.refused():
            self.rabbitmq.dequeue()
