"""What a program does with raftline.py. The test compares its output with that of drive.go."""

import json
import os
import sys
import threading

sys.path.insert(0, os.environ["CLIENTS"])
from raftline import Raftline, RaftlineError  # noqa: E402


def say(*words):
    print(json.dumps(words, separators=(",", ":")), flush=True)


def follow(db):
    for update in db.watch("/flags/", on_current=lambda is_current: say("current", is_current)):
        for event in update.get("events", []):
            say("value", event["value"])


def main():
    env = os.environ.get
    db = Raftline(env("ADDRESSES"), user=env("DB_USER"), password=env("DB_PASSWORD"), ca=env("CA"), timeout=float(env("TIMEOUT", "60")))
    if env("FOLLOW"):
        follow(db)
    say("set", db.set("/p/a", "pg")["mod"] > 0, db.get("/p/a")["value"], db.get("/p/none")["value"])
    try:
        db.set("/p/a", "late", only_if={"absent": True})
    except RaftlineError as error:
        say("refused", error.code, error.definite)
    done = db.txn([{"op": "set", "key": "/p/b", "value": "ü"}, {"op": "get", "key": "/p/a"}], only_if={"key": "/p/a", "value": "pg"})
    say("txn", done["succeeded"], len(done["results"]))
    db.set("/p/.raftline-outline", "{}")
    say("outlines", [entry["key"] for entry in db.list() if entry["value"] == "{}"])
    say("list", [entry["key"] + "=" + entry["value"] for entry in db.list("/p/")])
    say("removed", db.remove(prefix="/p/"))

    total = int(env("TOTAL", "0"))
    if total == 0:
        return
    db.remove(prefix="/count/")
    db.set("/count/.raftline-outline", "{}")
    seen = []
    ready, complete = threading.Event(), threading.Event()

    def watch():
        for update in db.watch("/count/"):
            if not ready.is_set():
                say("watching", len(update["entries"]))
            ready.set()
            seen.extend(int(event["value"]) for event in update.get("events", []))
            if seen and seen[-1] == total:
                break
        complete.set()

    threading.Thread(target=watch, daemon=True).start()
    ready.wait()
    db.set("/count/.raftline-outline", "{}")
    for n in range(1, total + 1):
        if db.add("/count/a") != n:
            say("wrong", n)
        if n == 20:
            say("counting")
            sys.stdin.readline()
    complete.wait()
    say("counted", db.get("/count/a")["value"], seen == list(range(1, total + 1)))


main()
