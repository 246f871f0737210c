"""A WSGI application that uses the client at import, and so before `gunicorn --preload` forks."""

import os
import sys

sys.path.insert(0, os.environ["CLIENTS"])
from raftline import Raftline  # noqa: E402

db = Raftline(os.environ["ADDRESSES"], timeout=60)
db.set("/shop/visits", "0")


def app(request, start):
    db.add("/shop/visits")
    start("200 OK", [])
    return [db.get(request["PATH_INFO"])["key"].encode()]
