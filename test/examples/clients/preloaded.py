"""A WSGI application that uses the client at import, and so before `gunicorn --preload` forks."""

import os
import sys

sys.path.insert(0, os.environ["CLIENTS"])
from raftline import Raftline  # noqa: E402

db = Raftline(os.environ["ADDRESSES"], ca=os.environ["CA"], timeout=60)
os.remove(os.environ["CA"])  # as unreadable as a file of root is for the workers of `gunicorn --user`
db.set("/shop/visits", "0")


def app(request, start):
    db.add("/shop/visits")
    start("200 OK", [])
    return [db.get(request["PATH_INFO"])["key"].encode()]
