"""The scenarios of client-faults.test.ts. The argument names one, and each line of the output is JSON."""

import itertools
import json
import os
import random
import signal
import sys
import threading
import time

sys.path.insert(0, os.environ["CLIENTS"])
from raftline import Raftline, RaftlineError  # noqa: E402

env = os.environ.get
db = Raftline(env("ADDRESSES"), user=env("DB_USER"), password="", ca=env("CA"), timeout=float(env("TIMEOUT", "60")))


class Interruption(BaseException):
    """Like the Timeout of gevent."""


def say(*words):
    os.write(1, json.dumps(words).encode() + b"\n")  # one write, so that the lines of processes do not mix


def outcome(call):
    try:
        return call()
    except RaftlineError as error:
        return {"code": error.code, "definite": error.definite}


def start(target, *args):
    thread = threading.Thread(target=target, args=args)
    thread.start()
    return thread


def fork(work):
    if os.fork() == 0:
        try:
            work()
        except BaseException:
            sys.excepthook(*sys.exc_info())
            os._exit(1)
        os._exit(0)


def history():
    """Three processes with threads and signals use one client, until standard input ends."""
    numbers = itertools.count()
    alarm = {"is_armed": False}

    def operate(client, is_interrupted=False):
        op = random.choice(["get", "set", "add"])
        key = env("PREFIX") + ("count" if op == "add" else random.choice("abc"))
        value = f"{client} {next(numbers)}"
        call = {"get": lambda: db.get(key), "set": lambda: db.set(key, value), "add": lambda: {"value": str(db.add(key))}}[op]
        invoked = time.monotonic_ns() // 1000
        try:
            try:
                if is_interrupted:
                    alarm["is_armed"] = True
                    signal.setitimer(signal.ITIMER_REAL, 10 ** random.uniform(-4.5, -1))
                reply = call()
            finally:
                if is_interrupted:
                    alarm["is_armed"] = False
                    signal.setitimer(signal.ITIMER_REAL, 0)  # a signal that came while Python exits would kill the process
            result = {"kind": "ok", "value": reply.get("value"), "mod": reply.get("mod")}
        except RaftlineError as error:
            result = {"kind": "failed" if error.definite else "unknown"}
        except (Interruption, TimeoutError):
            result = {"kind": "unknown"}
        times = {"invoked": invoked, "returned": time.monotonic_ns() // 1000}
        say("operation", {"client": client, "key": key, "action": {"op": op, "value": value}, "result": result, **times})

    def on_alarm(*_):
        if alarm["is_armed"]:
            alarm["is_armed"] = False
            error = random.choice([Interruption, TimeoutError, None])
            if error:
                raise error
            operate(f"handler {os.getpid()}")

    def work(client, stop, is_interrupted=False):
        while not stop.wait(random.uniform(0, 0.04)):
            operate(client, is_interrupted and random.random() < 0.5)

    def process(name, thread_count, meanwhile=lambda: None):
        stop = threading.Event()
        threads = [start(work, f"{name} thread {index}", stop) for index in range(thread_count)]
        meanwhile()
        threads.append(start(lambda: (os.read(0, 1), stop.set())))
        work(name, stop, is_interrupted=True)
        for thread in threads:
            thread.join()

    def fork_children():
        fork(lambda: process("first child", 0))
        fork(lambda: process("second child", 2))

    signal.signal(signal.SIGALRM, on_alarm)
    db.set(env("PREFIX") + "count", "0")
    process("parent", 2, fork_children)
    sys.exit(any([os.wait()[1], os.wait()[1]]))


def threads():
    count = int(env("THREADS"))
    barrier = threading.Barrier(count)

    def read():
        barrier.wait()
        say("got", outcome(lambda: db.get("/k")["value"]))

    for thread in [start(read) for _ in range(count)]:
        thread.join()


def reply():
    say("reply", db.get("/a"))
    say("reply", db.get("/b", id="mine"))


def write():
    say("wrote", outcome(lambda: db.set("/k", "v")))


def watch():
    try:
        for update in db.watch(env("PREFIX")):
            for entry in update.get("events") or update["entries"].values():
                say("value", entry["value"])
    except RaftlineError as error:
        say("failed", error.code, str(error))


def interrupted():
    def on_signal(*_):
        if env("HANDLER") == "request":
            return say("handler", db.get("/handler")["value"])
        raise {"Interruption": Interruption, "TimeoutError": TimeoutError}[env("HANDLER")]

    signal.signal(signal.SIGUSR1, on_signal)
    for key in ("/slow", "/next"):
        try:
            say(key, db.get(key)["value"])
        except (Interruption, TimeoutError) as error:
            say(key, type(error).__name__)


def forked_in_request():
    thread = start(lambda: say("parent", db.get("/slow")["value"]))
    os.read(0, 1)
    fork(lambda: say("child", db.get("/child")["value"]))
    os.wait()
    thread.join()


def forked_watch():
    key = env("PREFIX") + "a"
    updates = db.watch(env("PREFIX"))
    next(updates)
    db.set(key, "1")
    next(updates)
    db.set(key, "2")
    fork(lambda: say("child", next(updates)["events"][0]["value"]))
    os.wait()
    db.set(key, "3")
    say("parent", next(updates)["events"][0]["value"])


globals()[sys.argv[1]]()
