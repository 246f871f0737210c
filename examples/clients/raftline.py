"""A client of raftline in one file, to copy into a program. It needs Python 3.15 and nothing else.

    from raftline import Raftline

    db = Raftline("10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001")
    db.set("/app/db", "pg", only_if={"absent": True})
    print(db.get("/app/db")["value"])
    for update in db.watch("/app/"):
        print(update)

Each request has the fields that docs/reference/protocol.md lists, and each reply is the dict that the node has sent.
Change what you like.
"""

import itertools
import json
import logging
import os
import random
import signal
import socket
import ssl
import threading
import time
import traceback

TRY = 3.0  # seconds that one node may take, before the next one is asked
SILENCE = 2.0  # seconds after which a watch pings a silent node, and then again until it leaves that node
GLANCE = 1.0  # seconds that another node may take, when a watch looks for one that is not behind
BALANCED = 3  # connections that it takes to judge a single address, which may be a load balancer
RELOGINS = 2  # for one request: at the same node, and then at the next, since a node that is behind renews an ended login
PASSWORD_GRACE = 60.0  # seconds for which a watch outlasts a rejected password. After that, only a restart will help

_OUTLINE_NAME = ".raftline-outline"
_log = logging.getLogger("raftline")
_forks = 0  # tells this process from an ancestor that had the same process id


def _count_fork():
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


class RaftlineError(Exception):
    """A rejected request. `code` is for programs. If `definite` is false, the write may have been applied."""

    def __init__(self, error):
        super().__init__(f"{error['code']}: {error['message']}")
        self.code = error["code"]
        self.definite = error["definite"]
        self.details = error

    def __reduce__(self):
        """For pickle, which would otherwise call the constructor with the text. A pool sends its workers' errors this way."""
        return type(self), (self.details,), self.__dict__


class _LoggedOut(RaftlineError):
    """A login that the node had accepted has ended. `user set` ends it even if the password stays the same."""


class _Replaced(Exception):
    """Another cluster answers at the same addresses."""


class _State:
    """What a client has in one process. A forked child that used its parent's would read the parent's replies, and its writes
    would count as repetitions of the parent's. Nor is it told of a restore that came before its first request."""

    def __init__(self, addresses):
        self.addresses = random.sample(addresses, len(addresses))  # so that many processes spread over the nodes
        self.connection = None  # to the first address; None while a request is using it
        self.cluster = None  # revisions, leases and sessions belong to one cluster
        self.session = None
        self.seqs = itertools.count(1)
        self.turn = threading.RLock()  # reentrant, since a signal handler may make a request during another one
        self.calls = 0  # more than 1 during such a request
        self.answered_at = float("-inf")
        self.failure = None  # why the last attempt failed, until a request is answered

    def note_answer(self):
        self.answered_at, self.failure = time.monotonic(), None

    def next_address(self):
        self.addresses = self.addresses[1:] + self.addresses[:1]

    def hang_up(self):
        connection, self.connection = self.connection, None
        if connection:
            connection.close()


class Raftline:
    """Threads can share a client: their requests take turns. Each watch, and each forked process, has a connection of its own.

    An exception, such as one from a signal handler, may interrupt any call. An interrupted write may have been applied."""

    def __init__(self, addresses, *, user=None, password=None, ca=None, cert=None, key=None, timeout=10.0):
        """`ca`, `cert` and `key` are PEM files. With `ca` or `cert` the client speaks TLS. It accepts the nodes of the
        authority `ca`, or else those that the system trusts.

        `timeout` is for a request with all its tries. Its wait for a turn counts only while no other request is answered."""
        self._addresses = addresses.split(",")
        self._login = user and {"op": "auth", "user": user, "password": password}
        self._timeout = timeout
        self._tls = None
        self._has_own_ca = bool(ca)
        if ca or cert:
            self._tls = ssl.create_default_context(cafile=ca)
            self._tls.check_hostname = False  # a certificate names the node, wherever it runs: see _open
            if cert:
                self._tls.load_cert_chain(cert, key)
        self._states = {}
        self._level = 0  # what the nodes of the cluster know

    @property
    def _state(self):
        # An inherited socket is left alone: a daemon may have closed its descriptor, and reused the number.
        process = (os.getpid(), _forks)
        return self._states.get(process) or self._states.setdefault(process, _State(self._addresses))

    @property
    def _cluster(self):
        return self._state.cluster

    @_cluster.setter
    def _cluster(self, cluster):
        self._state.cluster = cluster

    # Operations. `only_if` is one condition or a list of them, such as {"mod": 7}.

    def get(self, key, **fields):
        return self.request("get", key=key, **fields)

    def set(self, key, value, *, only_if=None, **fields):
        return self.change("set", key=key, value=value, **{"if": only_if}, **fields)

    def add(self, key, by=1, *, only_if=None, **fields):
        return int(self.change("add", key=key, by=by, **{"if": only_if}, **fields)["value"])

    def remove(self, key=None, *, prefix=None, only_if=None):
        return self.change("remove", key=key, prefix=prefix, **{"if": only_if})["removed"]

    def txn(self, then, otherwise=None, *, only_if=None):
        return self.change("txn", then=then, **{"if": only_if, "else": otherwise})

    def list(self, prefix=""):
        """The entries whose keys begin with a prefix, in order. Only the whole store is listed with its outlines."""
        after = None
        while True:
            page = self.request("list", prefix=prefix, values=True, after=after)
            yield from _listed(prefix, page["entries"])
            after = page["next"]
            if after is None:
                return

    def change(self, op, **fields):
        """A write in the session of this client: it is applied once, however often it has to be sent."""
        return self._in_turn(self._change, {"op": op, **fields})

    def request(self, op, **fields):
        """Any other operation that does no harm if it is sent twice, such as a read."""
        return self._in_turn(self._ask, {"op": op, **fields})

    def close(self):
        state = self._state
        with state.turn:
            state.hang_up()

    # Requests and connections.

    def _in_turn(self, send, request):
        """Calls `send` with the request and its deadline, once no other thread is using the client."""
        state, start = self._state, time.monotonic()

        def end():
            return max(start, state.answered_at) + self._timeout

        try:
            while not state.turn.acquire(timeout=max(0, min(end() - time.monotonic(), TRY))):
                if time.monotonic() >= end():
                    error = state.failure or {"code": "TIMEOUT", "message": "no request is being answered", "retry": True}
                    raise RaftlineError({**error, "definite": True})
            try:
                state.calls += 1
                # If each call in a queue had only the rest of its time, none might get as far as a login after an outage.
                return send(request, max(end(), time.monotonic() + min(self._timeout / 2, TRY)))
            finally:
                state.calls -= 1
        finally:
            try:
                state.turn.release()
            except RuntimeError:
                pass  # It was not acquired. No flag could tell, since an exception may come just after `acquire`.

    def _change(self, request, end):
        state = self._state
        while True:
            session = state.session or self._ask({"op": "session"}, end)["session"]
            state.session, seq = session, next(state.seqs)
            once = {"session": session, "seq": seq}
            if self._level >= 4 and seq > 1 and state.calls == 1:
                once["answered"] = seq - 1  # so that the cluster forgets these answers
            try:
                return self._ask({**request, **once}, end)
            except RaftlineError as error:
                if error.code != "SESSION_EXPIRED":
                    raise
                state.session = None
                if not error.definite:
                    raise  # an earlier try may have been applied, and the session no longer knows

    def _ask(self, request, end):
        """Sends a request until it is answered: to the next node if one fails. Only reads, and writes with a seq, come here,
        so that it does no harm to send them again. (A session that is opened twice ends by itself.)"""
        state = self._state
        request = {name: value for name, value in request.items() if value is not None}
        is_open = False  # whether an earlier try may have been applied
        error = {"code": "TIMEOUT", "message": "there was no time to ask", "retry": True}
        tries = relogins = 0
        while True:
            left = end - time.monotonic()
            if left <= 0:
                raise RaftlineError({**error, "definite": not is_open})
            limit = min(left, TRY)
            sent = False
            # The connection is put back only after an answer. An interruption may leave half a line in either direction.
            connection, state.connection = state.connection, None
            try:
                connection = connection or self._open(limit)
                sent = True
                reply = connection.ask({**request, "timeout": max(1, int(limit * 1000))}, limit + 0.5)
                if reply["ok"] or not (reply["error"]["retry"] or reply["error"]["code"] == "UNAUTHENTICATED"):
                    connection, state.connection = state.connection, connection
                if reply["ok"]:
                    state.note_answer()
                    return reply
                error = reply["error"]
            except RaftlineError as refusal:
                if _is_from_signal_handler(refusal):
                    raise
                error = refusal.details
                if isinstance(refusal, _LoggedOut) and relogins < RELOGINS:
                    if relogins > 0:
                        state.next_address()
                    relogins += 1
                    continue
            except _Replaced:
                message = "another cluster answers now: read again before you change anything"
                error = {"code": "CLUSTER_MISMATCH", "message": message, "definite": True, "retry": False}
            except (OSError, ValueError) as problem:
                if _is_from_signal_handler(problem):
                    raise
                is_open = is_open or (sent and "seq" in request)
                # An attempt that the deadline cut short must not hide why the earlier ones failed.
                if tries == 0 or time.monotonic() < end:
                    message = f"{state.addresses[0]}: {problem}"
                    error = {"code": "TIMEOUT", "message": message, "definite": True, "retry": True}
            finally:
                if connection:
                    connection.close()
            is_open = is_open or not error["definite"]
            if not error["retry"]:
                state.note_answer()
                # A conflict is the session's answer to all tries. Another refusal, such as of a login, may be about the last alone.
                raise RaftlineError({**error, "definite": not is_open or error["code"] == "CONFLICT"})
            # No answer, or a temporary error: try the next node.
            state.failure = error
            state.next_address()
            tries += 1
            if tries >= len(self._addresses):
                time.sleep(max(0, min(random.random() * 0.05 * 2 ** min(tries, 5), end - time.monotonic())))

    def _open(self, limit):
        """Connects to the first address, logs in, and makes sure that it is the same cluster as before."""
        host, port = self._state.addresses[0].strip().rsplit(":", 1)
        stream = socket.create_connection((host.strip("[]"), int(port)), limit)
        try:
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls:
                stream = _start_tls(self._tls, stream)
                names = [name for _, name in stream.getpeercert().get("subjectAltName", ())]
                if not any(self._has_own_ca and name.endswith(".node.raftline") or name == host.strip("[]") for name in names):
                    raise ssl.SSLCertVerificationError("the certificate names neither a node nor this host")
            connection = _Connection(stream)
            # A node that speaks only TLS says so in its first reply, and must not get the password in clear text.
            greeting = [[{"op": "ping"}]] if self._login and not self._tls else []
            # A node checks a login before it looks at the next request, so the status need not wait for its reply.
            login = [self._login] if self._login else []
            for requests in [*greeting, [*login, {"op": "status"}]]:
                for reply in connection.ask_together(requests, limit):
                    if not reply["ok"]:
                        if reply["error"]["retry"]:
                            raise OSError(reply["error"]["message"])
                        raise RaftlineError(reply["error"])
            if reply["cluster"] is None or "origin" not in reply:
                raise OSError("the node belongs to no cluster yet")
        except BaseException:
            stream.close()
            raise
        connection.is_promising = reply.get("leader") is not None and not reply.get("behind")
        self._level = reply.get("level", 0)
        cluster = (reply["cluster"], reply["origin"])
        if self._cluster not in (None, cluster):
            self._state.session, self._cluster = None, cluster
            connection.close()
            raise _Replaced
        self._cluster = cluster
        return connection

    # Watches.

    def watch(self, prefix, on_current=lambda is_current: None):
        """Yields {"rev", "entries"} with all entries below a prefix, and then {"rev", "events"} for each revision, once and in
        order. If the nodes no longer know what has happened meanwhile, it yields all entries again.

        `on_current` is called with False when the watch may be missing changes, and with True when it has caught up.

        A watch outlasts any outage. It fails if it has never reached a node, and the certificate at every address is wrong.
        Once it has read its keys, it also outlasts a wrong role, and for a minute a rejected password."""
        return _Watcher(self).updates(prefix, on_current)


class _Watcher(Raftline):
    """The client of one watch."""

    _cluster = None  # not in the state, since a forked child resumes the watch at a revision of this cluster

    def __init__(self, client):
        super().__init__(",".join(client._addresses), timeout=client._timeout)
        self._login, self._tls, self._has_own_ca = client._login, client._tls, client._has_own_ca
        self._rejected = []  # the addresses of the latest tries, if all of these have failed verification
        self._warnings = set()  # the addresses whose certificates are wrong

    def _open(self, limit):
        address = self._state.addresses[0]
        rejected, self._rejected = self._rejected, []
        try:
            connection = super()._open(limit)
        except ssl.SSLCertVerificationError as problem:
            if self._cluster is None:
                self._rejected = [*rejected, address]
            if len(self._rejected) >= max(len(self._addresses), BALANCED):
                message = f"no address has a certificate that this CA accepts; {address}: {problem}"
                raise RaftlineError({"code": "UNAUTHENTICATED", "message": message, "definite": True, "retry": False}) from None
            if address not in self._warnings:
                self._warnings.add(address)
                _log.warning("raftline: a watch rejects the certificate of %s, and tries again: %s", address, problem)
            raise
        if address in self._warnings:
            self._warnings.remove(address)
            _log.warning("raftline: a watch accepts the certificate of %s now", address)
        return connection

    def updates(self, prefix, on_current):
        following = None  # the next revision, once the entries are known
        entries = {}
        was_current = None
        has_warned = False
        denials = _Denials(has_password=bool(self._login))

        def report(is_current):
            nonlocal was_current
            if is_current != was_current:
                was_current = is_current
                on_current(is_current)

        try:
            while True:
                try:
                    if following is None:
                        page = self.request("list", prefix=prefix, values=True)
                        first = complete = page["rev"]
                        entries = {entry["key"]: entry for entry in _listed(prefix, page["entries"])}
                        while page["next"] is not None:
                            page = self.request("list", prefix=prefix, values=True, after=page["next"])
                            complete = page["rev"]
                            entries.update((entry["key"], entry) for entry in _listed(prefix, page["entries"]))
                        following = first + 1
                        denials.note_success()
                        if complete < following:
                            yield {"rev": complete, "entries": entries}
                            entries = None
                    for push in self._follow(prefix, following, report, denials):
                        events = _listed(prefix, push.get("events", []))
                        if entries is None:
                            if events:
                                yield {"rev": push["rev"], "events": events}
                        else:  # these changes were made while the pages were read
                            for event in events:
                                entries.pop(event["key"], None)
                                if event.pop("type") == "set":
                                    entries[event["key"]] = event
                            if push["rev"] >= complete:
                                yield {"rev": push["rev"], "entries": entries}
                                entries = None
                        following = push["rev"] + 1
                except _Replaced:
                    following = None
                    self.close()
                except RaftlineError as error:
                    if error.code in ("COMPACTED", "CLUSTER_MISMATCH"):
                        following = None
                    elif error.code == "FUTURE_REV":
                        time.sleep(0.1)  # this node is behind the one before
                    elif not error.details["retry"]:
                        if not denials.outlasts(error):
                            raise
                        report(False)
                        time.sleep(1 + 3 * random.random())  # a person has to act first
                    elif self._cluster is None and not has_warned:
                        has_warned = True
                        _log.warning("raftline: a watch has not reached any node yet, and tries again: %s", error)
                    self.close()
                report(False)
        finally:
            self.close()

    def _follow(self, prefix, following, report, denials):
        """Yields the messages of one watch, until it has to be resumed at another node."""
        state = self._state
        opened = self.request("watch", **{"prefix": prefix, "from": following})
        denials.note_success()
        is_behind = opened.get("behind", False)
        search_at, pause = 0, 4.0
        while True:
            report(not is_behind and following > opened["rev"])
            if state is not self._state:
                return  # the process has forked, and the connection is the parent's
            if is_behind and time.monotonic() >= search_at:
                if self._move_to_better_node():
                    return
                # The whole cluster may be down or overloaded, and hopping between its nodes would not help.
                search_at, pause = time.monotonic() + pause * (0.5 + random.random()), min(2 * pause, 16.0)
            push = state.connection.read_or_ping()
            if push is None or "closed" in push:
                state.hang_up()
                state.next_address()
                return
            if "watch" in push:  # otherwise it answers a ping
                if push.get("progress"):
                    is_behind = push.get("behind", False)
                following = push["rev"] + 1
                yield push

    def _move_to_better_node(self):
        """Connects to a node that is not behind, if there is one."""
        state = self._state
        for _ in range(len(self._addresses) - 1 or BALANCED):
            state.next_address()
            try:
                connection = self._open(GLANCE)
            except (OSError, ValueError, RaftlineError) as problem:
                if _is_from_signal_handler(problem):
                    raise
                continue
            if connection.is_promising:
                state.hang_up()
                state.connection = connection
                return True
            connection.close()
        state.next_address()  # the present node is the first again
        return False


class _Denials:
    """Decides whether a watch keeps trying after a denial, and warns when that starts and ends."""

    def __init__(self, has_password):
        self._has_password = has_password  # a certificate is read once, so its rejection is final
        self._has_worked = False
        self._is_denied = False
        self._give_up_at = None  # set while the password is rejected

    def note_success(self):
        if self._is_denied:
            _log.warning("raftline: a watch is allowed again")
        self._has_worked, self._is_denied, self._give_up_at = True, False, None

    def outlasts(self, error):
        is_password = error.code == "UNAUTHENTICATED" and self._has_password
        if not self._has_worked or not (is_password or error.code == "DENIED"):
            return False
        self._give_up_at = (self._give_up_at or time.monotonic() + PASSWORD_GRACE) if is_password else None
        if is_password and time.monotonic() >= self._give_up_at:
            return False
        if not self._is_denied:
            _log.warning("raftline: a watch is denied, and keeps trying: %s", error)
        self._is_denied = True
        return True


def _listed(prefix, items):
    """Drops outlines, the keys that record the types of a document, unless the whole store or an outline was asked for."""
    if prefix == "" or prefix.endswith(_OUTLINE_NAME):
        return items
    return [item for item in items if not item["key"].endswith(_OUTLINE_NAME)]


def _start_tls(context, stream):
    """gevent replaces the classes of `ssl` and `socket`, under `gunicorn --preload` after the context was made. A new context
    would have to read the files again, which may be gone or unreadable by now."""
    if type(context).sslsocket_class is ssl.SSLSocket:
        return context.wrap_socket(stream)
    context.sslsocket_class = ssl.SSLSocket
    return ssl.SSLContext.wrap_socket(context, stream)


def _is_from_signal_handler(error):
    """Such an exception is for the caller, even if it is a TimeoutError like that of a socket."""
    handlers = [getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals()]
    return any(frame.f_code in handlers for frame, _ in traceback.walk_tb(error.__traceback__))


class _Connection:
    """Lines of JSON over a socket."""

    def __init__(self, stream):
        self._stream = stream
        self._bytes = bytearray()
        self._ids = itertools.count(1)
        self._is_logged_in = False
        self.is_promising = False  # whether the node knew a leader, and was not behind

    def ask(self, request, limit):
        (reply,) = self.ask_together([request], limit)
        return reply

    def ask_together(self, requests, limit):
        """Sends requests that the node answers in order, and yields their replies."""
        ids = [request.get("id", next(self._ids)) for request in requests]
        self._send([{**request, "id": request_id} for request, request_id in zip(requests, ids)], limit)
        for request, request_id in zip(requests, ids):
            yield self._receive(request, request_id, limit)

    def _receive(self, request, request_id, limit):
        """The reply with the id of the request. An error without an id is about the line or the connection."""
        end = time.monotonic() + limit
        while True:
            reply = self.read(limit)
            if reply.get("id") == request_id or (reply.get("id") is None and "error" in reply):
                if "id" not in request:
                    reply.pop("id", None)
                if request["op"] == "auth":
                    self._is_logged_in = reply["ok"]
                elif self._is_logged_in and not reply["ok"] and reply["error"]["code"] == "UNAUTHENTICATED":
                    raise _LoggedOut(reply["error"])
                return reply
            if time.monotonic() >= end:
                raise socket.timeout("no line has the id of the request")

    def read_or_ping(self):
        """The next line, which may answer a ping. None if the node has gone, or is frozen."""
        for is_last in (False, True):
            try:
                if is_last:
                    self._send([{"op": "ping"}], SILENCE)
                return self.read(SILENCE)
            except (OSError, ValueError) as problem:
                if _is_from_signal_handler(problem):
                    raise
                if is_last or not isinstance(problem, socket.timeout):
                    return None

    def _send(self, requests, limit):
        self._stream.settimeout(limit)
        self._stream.sendall(b"".join(json.dumps(request).encode() + b"\n" for request in requests))

    def read(self, limit):
        self._stream.settimeout(limit)
        received = self._bytes
        while b"\n" not in received:
            received = self._stream.recv(65536)
            if not received:
                raise ConnectionError("the node has closed the connection")
            self._bytes += received
        line = self._bytes[: self._bytes.index(b"\n") + 1]
        del self._bytes[: len(line)]
        return json.loads(line)

    def close(self):
        self._stream.close()
