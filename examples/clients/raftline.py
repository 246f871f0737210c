"""A client of raftline in one file, to copy into a program. It needs Python 3.9 and nothing else.

    from raftline import Raftline

    db = Raftline("10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001")
    db.set("/app/db", "pg", only_if={"absent": True})
    print(db.get("/app/db")["value"])
    for update in db.watch("/app/"):
        print(update)

Each request has the fields that PROTOCOL.md lists, and each reply is the dict that the node has sent. Change what you like.
"""

import json
import random
import socket
import ssl
import threading
import time

TRY = 3.0  # seconds that one node may take, before the next one is asked
SILENCE = 2.0  # seconds after which a watch pings a silent node, and then again until it leaves that node
GLANCE = 1.0  # seconds that another node may take, when a watch looks for one that is not behind


class RaftlineError(Exception):
    """A rejected request. `code` is for programs. If `definite` is false, the write may have been applied."""

    def __init__(self, error):
        super().__init__(f"{error['code']}: {error['message']}")
        self.code = error["code"]
        self.definite = error["definite"]
        self.details = error


class _Replaced(Exception):
    """Another cluster answers at the same addresses."""


class Raftline:
    """Threads can share a client: their requests take turns. A watch has a connection of its own."""

    def __init__(self, addresses, *, user=None, password=None, ca=None, cert=None, key=None, timeout=10.0):
        """`ca`, `cert` and `key` are PEM files. With `ca` the client speaks TLS, and accepts the nodes of this authority."""
        self._addresses = addresses.split(",")
        random.shuffle(self._addresses)  # so that many programs spread over the nodes
        self._login = user and {"op": "auth", "user": user, "password": password}
        self._timeout = timeout
        self._tls = None
        if ca:
            self._tls = ssl.create_default_context(cafile=ca)
            self._tls.check_hostname = False  # a certificate names the node, wherever it runs: see _open
            if cert:
                self._tls.load_cert_chain(cert, key)
        self._lock = threading.RLock()
        self._connection = None
        self._cluster = None  # revisions, leases and sessions belong to one cluster
        self._session = None
        self._seq = 0
        self._level = 0  # what the nodes of the cluster know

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
        """The entries whose keys begin with a prefix, in order."""
        after = None
        while True:
            page = self.request("list", prefix=prefix, values=True, after=after)
            yield from page["entries"]
            after = page["next"]
            if after is None:
                return

    def change(self, op, **fields):
        """A write in the session of this client: it is applied once, however often it has to be sent."""
        with self._lock:
            end = time.monotonic() + self._timeout
            while True:
                if self._session is None:
                    self._session = self._ask({"op": "session"}, end)["session"]
                self._seq += 1
                once = {"session": self._session, "seq": self._seq}
                if self._level >= 4 and self._seq > 1:
                    once["answered"] = self._seq - 1  # so that the cluster forgets these answers
                try:
                    return self._ask({"op": op, **fields, **once}, end)
                except RaftlineError as error:
                    if error.code != "SESSION_EXPIRED":
                        raise
                    self._session = None
                    if not error.definite:
                        raise  # an earlier try may have been applied, and the session no longer knows

    def request(self, op, **fields):
        """Any other operation."""
        with self._lock:
            return self._ask({"op": op, **fields}, time.monotonic() + self._timeout)

    def close(self):
        with self._lock:
            if self._connection:
                self._connection.close()
            self._connection = None

    # Requests and connections.

    def _ask(self, request, end):
        """Sends a request until it is answered: to the next node if one fails. Only reads, and writes with a seq, come here,
        so that it does no harm to send them again. (A session that is opened twice ends by itself.)"""
        request = {name: value for name, value in request.items() if value is not None}
        is_open = False  # whether an earlier try may have been applied
        error = {"code": "TIMEOUT", "message": "there was no time to ask", "retry": True}
        tries = 0
        while True:
            left = end - time.monotonic()
            if left <= 0:
                raise RaftlineError({**error, "definite": not is_open})
            limit = min(left, TRY)
            sent = False
            try:
                if self._connection is None:
                    self._connection = self._open(limit)
                sent = True
                reply = self._connection.ask({**request, "timeout": max(1, int(limit * 1000))}, limit + 0.5)
                if reply["ok"]:
                    return reply
                error = reply["error"]
                if not error["retry"]:
                    is_lost = is_open and error["code"] == "SESSION_EXPIRED"
                    raise RaftlineError({**error, "definite": error["definite"] and not is_lost})
                is_open = is_open or not error["definite"]
            except _Replaced:
                self._session = None
                message = "another cluster answers now: read again before you change anything"
                error = {"code": "CLUSTER_MISMATCH", "message": message, "definite": not is_open, "retry": False}
                raise RaftlineError(error) from None
            except (OSError, ValueError) as problem:
                is_open = is_open or (sent and "seq" in request)
                # An attempt that the deadline cut short must not hide why the earlier ones failed.
                if tries == 0 or time.monotonic() < end:
                    error = {"code": "TIMEOUT", "message": f"{self._addresses[0]}: {problem}", "retry": True}
            # No answer, or a temporary error: try the next node.
            self.close()
            self._addresses.append(self._addresses.pop(0))
            tries += 1
            if tries >= len(self._addresses):
                time.sleep(max(0, min(random.random() * 0.05 * 2 ** min(tries, 5), end - time.monotonic())))

    def _open(self, limit):
        """Connects to the first address, logs in, and makes sure that it is the same cluster as before."""
        host, port = self._addresses[0].strip().rsplit(":", 1)
        stream = socket.create_connection((host.strip("[]"), int(port)), limit)
        try:
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._tls:
                stream = self._tls.wrap_socket(stream)
                names = [name for _, name in stream.getpeercert().get("subjectAltName", ())]
                if not any(name.endswith(".node.raftline") or name == host.strip("[]") for name in names):
                    raise ssl.SSLCertVerificationError("the certificate names neither a node nor this host")
            connection = _Connection(stream)
            for request in filter(None, (self._login, {"op": "status"})):
                reply = connection.ask(request, limit)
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
        before, self._cluster = self._cluster, cluster
        if before not in (None, cluster):
            connection.close()
            raise _Replaced
        return connection

    # Watches.

    def watch(self, prefix, on_current=lambda is_current: None):
        """Yields {"rev", "entries"} with all entries below a prefix, and then {"rev", "events"} for each revision, once and in
        order. If the nodes no longer know what has happened meanwhile, it yields all entries again.

        `on_current` is called with False when the watch may be missing changes, and with True when it has caught up."""
        watcher = Raftline(",".join(self._addresses), timeout=self._timeout)
        watcher._login, watcher._tls = self._login, self._tls
        following = None  # the next revision, once the entries are known
        entries = {}
        was_current = None

        def report(is_current):
            nonlocal was_current
            if is_current != was_current:
                was_current = is_current
                on_current(is_current)

        try:
            while True:
                try:
                    if following is None:
                        page = watcher.request("list", prefix=prefix, values=True)
                        following, complete = page["rev"] + 1, page["rev"]
                        entries = {entry["key"]: entry for entry in page["entries"]}
                        while page["next"] is not None:
                            page = watcher.request("list", prefix=prefix, values=True, after=page["next"])
                            complete = page["rev"]
                            entries.update((entry["key"], entry) for entry in page["entries"])
                        if complete < following:
                            yield {"rev": complete, "entries": entries}
                            entries = None
                    for push in watcher._follow(prefix, following, report):
                        events = push.get("events", [])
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
                    watcher.close()
                except RaftlineError as error:
                    if error.code in ("COMPACTED", "CLUSTER_MISMATCH"):
                        following = None
                    elif error.code == "FUTURE_REV":
                        time.sleep(0.1)  # this node is behind the one before
                    elif not error.details["retry"]:
                        raise
                    watcher.close()
                report(False)
        finally:
            watcher.close()

    def _follow(self, prefix, following, report):
        """Yields the messages of one watch, until it has to be resumed at another node."""
        opened = self.request("watch", **{"prefix": prefix, "from": following})
        is_behind = opened.get("behind", False)
        search_at, pause = 0, 4.0
        while True:
            report(not is_behind and following > opened["rev"])
            if is_behind and time.monotonic() >= search_at:
                if self._move_to_better_node():
                    return
                # The whole cluster may be down or overloaded, and hopping between its nodes would not help.
                search_at, pause = time.monotonic() + pause * (0.5 + random.random()), min(2 * pause, 16.0)
            push = self._connection.read_or_ping()
            if push is None or "closed" in push:
                self.close()
                self._addresses.append(self._addresses.pop(0))
                return
            if "watch" in push:  # otherwise it answers a ping
                if push.get("progress"):
                    is_behind = push.get("behind", False)
                following = push["rev"] + 1
                yield push

    def _move_to_better_node(self):
        """Connects to a node that is not behind, if there is one. A single address may be a load balancer."""
        for _ in range(len(self._addresses) - 1 or 3):
            self._addresses.append(self._addresses.pop(0))
            try:
                connection = self._open(GLANCE)
            except (OSError, ValueError, RaftlineError):
                continue
            if connection.is_promising:
                self.close()
                self._connection = connection
                return True
            connection.close()
        self._addresses.append(self._addresses.pop(0))  # the present node is the first again
        return False


class _Connection:
    """Lines of JSON over a socket."""

    def __init__(self, stream):
        self._stream = stream
        self._bytes = b""
        self.is_promising = False  # whether the node knew a leader, and was not behind

    def ask(self, request, limit):
        self._stream.settimeout(limit)
        self._stream.sendall(json.dumps(request).encode() + b"\n")
        return self.read(limit)

    def read_or_ping(self):
        """The next line, which may answer a ping. None if the node has gone, or is frozen."""
        try:
            try:
                return self.read(SILENCE)
            except socket.timeout:
                return self.ask({"op": "ping"}, SILENCE)
        except (OSError, ValueError):
            return None

    def read(self, limit):
        self._stream.settimeout(limit)
        while b"\n" not in self._bytes:
            received = self._stream.recv(65536)
            if not received:
                raise ConnectionError("the node has closed the connection")
            self._bytes += received
        line, self._bytes = self._bytes.split(b"\n", 1)
        return json.loads(line)

    def close(self):
        self._stream.close()
