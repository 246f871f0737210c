"""An application of the Python client, like library.ts. Usage: application.py calls|watch ID"""

import logging
import os
import sys
import time

from raftline import Raftline, RaftlineError

CALL_INTERVAL = 0.5
EXIT_DENIED = 4

mode, name = sys.argv[1:]
env = os.environ.get
db = Raftline(
    env("RAFTLINE_ADDRESS"),
    user=env("RAFTLINE_USER"),
    password=env("RAFTLINE_USER") and open(env("RAFTLINE_PASSWORD_FILE")).read(),
    ca=env("RAFTLINE_TLS_CA"),
    cert=env("RAFTLINE_TLS_CERT"),
    key=env("RAFTLINE_TLS_KEY"),
)

while mode == "calls":
    try:
        db.set(f"/copies/{name}", db.get("/app/version")["value"] or "")
    except RaftlineError as error:
        logging.warning(error)
        if error.code == "UNAUTHENTICATED" and env("RAFTLINE_TLS_CERT"):
            sys.exit(EXIT_DENIED)  # a new certificate needs a restart
    time.sleep(CALL_INTERVAL)

try:
    for update in db.watch("/app/"):
        for entry in update.get("events") or update["entries"].values():
            print("watch", entry["value"], flush=True)
except RaftlineError as error:
    logging.warning(error)
    sys.exit(EXIT_DENIED if error.code in ("DENIED", "UNAUTHENTICATED") else 1)
