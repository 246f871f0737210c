"""The application of client-host.test.ts. It runs each line of its input as a command, and prints the outcome as JSON."""

import json
import multiprocessing
import os
import pickle
import sys

sys.path.insert(0, os.environ["CLIENTS"])
import raftline  # noqa: E402
from raftline import Raftline, RaftlineError  # noqa: E402

env = os.environ.get
if env("IMPATIENT"):
    raftline.PASSWORD_GRACE = 0.1
db = Raftline(
    env("ADDRESSES"), user=env("DB_USER"), password=env("DB_PASSWORD"), ca=env("CA"), cert=env("CERT"), key=env("KEY"), timeout=60
)
updates = db.watch("/count")


def add():
    return db.add("/count")


def get():
    return db.get("/count")["value"]


def update():
    """The watch waits between two of these commands."""
    update = next(updates)
    entries = update.get("events") or update["entries"].values()
    return ["events" if "events" in update else "entries", *(entry["value"] for entry in entries)]


def close():
    db.close()


def leave_directory_and_root():
    os.chdir("/")
    if os.getuid() == 0:
        "".encode("idna")  # loads the codec, since Python may be installed where only root can read
        os.setuid(65534)


def pickled():
    return pickle.loads(pickle.dumps(db)).add("/count")


def claim(job):
    return db.set("/job", str(job), only_if={"absent": True})


def pool():
    with multiprocessing.get_context("fork").Pool(2) as workers:
        try:
            workers.map_async(claim, range(4)).get(30)
        except RaftlineError as error:
            return {"text": str(error).split(":")[0], "code": error.code, "definite": error.definite, "retry": error.details["retry"]}


def run(command):
    try:
        outcome = globals()[command]()
    except RaftlineError as error:
        outcome = {"code": error.code, "definite": error.definite}
    print(json.dumps([outcome]), flush=True)


for line in sys.stdin:
    *place, command = line.split()
    if place != ["child"]:
        run(command)
    elif os.fork() == 0:
        run(command)
        os._exit(0)
    else:
        os.wait()
