"""A Raft key-value store, written from docs/guides/build-your-own.md and the Raft paper.

It shares nothing with raftline, so it shows that the judge accepts any correct program. It is
Figure 2 of the paper with snapshots (§7), ReadIndex and sessions (§8) and single-server
membership changes (thesis §4.1). It has no PreVote or CheckQuorum, and appends a no-op only
when it needs one.

Everything runs on one event loop, so code between two awaits is atomic.
"""

import asyncio
import json
import os
import random
import sys
import time

HEARTBEAT_INTERVAL_S = 0.08
ELECTION_TIMEOUT_S = (0.6, 1.2)
RPC_TIMEOUT_S = 2
MAX_ENTRIES_PER_APPEND = 64
ENTRIES_PER_SNAPSHOT = 100
MAX_LINE_BYTES = 16 << 20


class Rejected(Exception):
    """A request that gets an error reply."""


def encode(value):
    return json.dumps(value).encode() + b"\n"


def split_address(address):
    host, port = address.rsplit(":", 1)
    return host, int(port)


def read_records(path):
    """The complete lines of a file. A crash may have left the last one incomplete."""
    if not os.path.exists(path):
        return []
    with open(path, "rb") as file:
        return [json.loads(line) for line in file if line.endswith(b"\n")]


def write_records(path, mode, records):
    with open(path, mode) as file:
        file.write(b"".join(map(encode, records)))
        file.flush()
        os.fsync(file.fileno())


def replace_records(path, records):
    write_records(path + ".tmp", "wb", records)
    os.replace(path + ".tmp", path)
    directory = os.open(os.path.dirname(path), os.O_RDONLY)
    os.fsync(directory)
    os.close(directory)


class Log:
    """A snapshot and the entries after it, in one file. A later record of an index wins."""

    def __init__(self, path, voters):
        self.path = path
        records = read_records(path) or [{"index": 0, "term": 0, "voters": voters, "store": {}, "sessions": {}}]
        self.snapshot = records[0]
        self.entries = []
        for entry in records[1:]:
            self.entries[self.offset(entry["index"]):] = [entry]
        self.reset(self.snapshot, self.entries)

    def offset(self, index):
        return index - self.snapshot["index"] - 1

    def last_index(self):
        return self.snapshot["index"] + len(self.entries)

    def get(self, index):
        return self.entries[self.offset(index)]

    def after(self, index):
        return self.entries[self.offset(index + 1):]

    def term_at(self, index):
        if index == self.snapshot["index"]:
            return self.snapshot["term"]
        return self.get(index)["term"] if self.snapshot["index"] < index <= self.last_index() else None

    def configuration_at(self, index):
        """The latest record up to index that has voters."""
        entries = reversed(self.entries[:self.offset(index + 1)])
        return next((entry for entry in entries if "voters" in entry), self.snapshot)

    def write(self, entries):
        """Stores entries, in place of everything from their first index on."""
        self.entries[self.offset(entries[0]["index"]):] = entries
        write_records(self.path, "ab", entries)

    def reset(self, snapshot, entries):
        self.snapshot, self.entries = snapshot, entries
        replace_records(self.path, [snapshot, *entries])


class Peer:
    """Sends RPCs to another node, each over a connection that no other RPC is using."""

    def __init__(self, address):
        self.address = split_address(address)
        self.idle_connections = []

    async def call(self, request):
        """Returns the reply, or None if there was none in time."""
        try:
            return await asyncio.wait_for(self.exchange(request), RPC_TIMEOUT_S)
        except (OSError, ValueError, asyncio.TimeoutError):
            return None

    async def connect(self):
        while self.idle_connections:
            reader, writer = self.idle_connections.pop()
            if not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        return await asyncio.open_connection(*self.address)

    async def exchange(self, request):
        reader, writer = await self.connect()
        try:
            writer.write(encode(request))
            reply = json.loads(await reader.readline())
        except BaseException:
            writer.transport.abort()
            raise
        self.idle_connections.append((reader, writer))
        return reply


class Progress:
    """What a leader knows about one follower."""

    def __init__(self, next_index):
        self.next_index = next_index
        self.match_index = 0
        self.read_round = 0
        self.wake = asyncio.Event()


class Node:
    def __init__(self, node_id, addresses, voters, directory):
        self.id = node_id
        self.peers = {id: Peer(address) for id, address in addresses.items()}
        self.state_path = os.path.join(directory, "state")
        self.term, self.voted_for = read_records(self.state_path) or (0, None)
        self.log = Log(os.path.join(directory, "log"), voters)
        self.role = "follower"
        self.progress = {}
        self.read_round = 0
        self.waiters = []
        self.tasks = set()
        self.restore_snapshot()
        self.reset_election_timer()

    def report(self, message):
        print(f"term {self.term}: {message}", flush=True)

    def spawn(self, coroutine):
        task = asyncio.create_task(coroutine)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    def save_term_and_vote(self, term, voted_for):
        self.term, self.voted_for = term, voted_for
        replace_records(self.state_path, [term, voted_for])

    def configuration(self):
        """A configuration takes effect as soon as it is in the log (§6)."""
        return self.log.configuration_at(self.log.last_index())

    def voters(self):
        return self.configuration()["voters"]

    def is_quorum(self, ids):
        voters = self.voters()
        return 2 * len(set(ids) & set(voters)) > len(voters)

    # Leader election (§5.2)

    def reset_election_timer(self):
        self.election_deadline = time.monotonic() + random.uniform(*ELECTION_TIMEOUT_S)

    async def run_election_timer(self):
        while True:
            await asyncio.sleep(self.election_deadline - time.monotonic())
            if time.monotonic() >= self.election_deadline:
                if self.role != "leader" and self.id in self.voters():
                    self.campaign()
                self.reset_election_timer()

    def observe_term(self, term):
        if term > self.term:
            self.save_term_and_vote(term, None)
            self.become_follower()

    def become_follower(self):
        if self.role != "follower":
            self.report("follower")
        self.role = "follower"
        self.progress = {}
        for _, future in self.waiters:
            future.set_exception(Rejected("leadership was lost"))
        self.waiters = []

    def campaign(self):
        self.save_term_and_vote(self.term + 1, self.id)
        self.role = "candidate"
        self.report("candidate")
        self.votes = set()
        self.count_vote(self.id)
        last_index = self.log.last_index()
        request = {"op": "request-vote", "term": self.term, "candidate": self.id,
                   "last_index": last_index, "last_term": self.log.term_at(last_index)}
        for peer in set(self.voters()) - {self.id}:
            self.spawn(self.request_vote(peer, request))

    async def request_vote(self, peer, request):
        reply = await self.peers[peer].call(request)
        if reply:
            self.observe_term(reply["term"])
            if reply["granted"] and self.role == "candidate" and self.term == request["term"]:
                self.count_vote(peer)

    def count_vote(self, voter):
        self.votes.add(voter)
        if self.is_quorum(self.votes):
            self.role = "leader"
            self.report(f"leader, with the votes of {sorted(self.votes)}")
            self.wake_replication()

    def on_request_vote(self, request):
        self.observe_term(request["term"])
        last_index = self.log.last_index()
        is_up_to_date = (request["last_term"], request["last_index"]) >= (self.log.term_at(last_index), last_index)
        can_vote = self.voted_for in (None, request["candidate"])
        granted = request["term"] == self.term and can_vote and is_up_to_date
        if granted:
            self.save_term_and_vote(self.term, request["candidate"])
            self.reset_election_timer()
            self.report(f"voted for {self.voted_for}")
        return {"term": self.term, "granted": granted}

    # Log replication: the leader (§5.3)

    def wake_replication(self):
        for peer in set(self.voters()) - {self.id} - set(self.progress):
            self.progress[peer] = Progress(self.log.last_index() + 1)
            self.spawn(self.replicate(peer, self.progress[peer]))
        for progress in self.progress.values():
            progress.wake.set()

    async def replicate(self, peer, progress):
        while self.progress.get(peer) is progress:
            progress.wake.clear()
            read_round = self.read_round
            reply = await self.peers[peer].call(self.next_request(progress))
            if not reply:
                await asyncio.sleep(HEARTBEAT_INTERVAL_S)
                continue
            self.observe_term(reply["term"])
            if self.progress.get(peer) is not progress:
                break
            progress.read_round = read_round
            progress.next_index = reply["next_index"]
            if reply["success"]:
                progress.match_index = reply["next_index"] - 1
            self.advance_commit_index()
            if progress.next_index > self.log.last_index():
                heartbeat = asyncio.get_running_loop().call_later(HEARTBEAT_INTERVAL_S, progress.wake.set)
                await progress.wake.wait()
                heartbeat.cancel()

    def next_request(self, progress):
        prev_index = progress.next_index - 1
        if prev_index < self.log.snapshot["index"]:
            return {"op": "install-snapshot", "term": self.term, "snapshot": self.log.snapshot}
        return {"op": "append-entries", "term": self.term, "commit_index": self.commit_index,
                "prev_index": prev_index, "prev_term": self.log.term_at(prev_index),
                "entries": self.log.after(prev_index)[:MAX_ENTRIES_PER_APPEND]}

    def acknowledged_by(self, predicate):
        return [self.id, *(peer for peer, progress in self.progress.items() if predicate(progress))]

    def advance_commit_index(self):
        for index in range(self.log.last_index(), self.commit_index, -1):
            replicas = self.acknowledged_by(lambda progress: progress.match_index >= index)
            # Only an entry of the current term is committed by counting replicas (§5.4.2).
            if self.log.term_at(index) == self.term and self.is_quorum(replicas):
                self.commit(index)
                break
        for condition, future in self.waiters:
            if condition():
                future.set_result(None)
        self.waiters = [(condition, future) for condition, future in self.waiters if not future.done()]
        if self.id not in self.voters() and self.configuration()["index"] <= self.commit_index:
            self.become_follower()

    # Log replication: the follower (§5.3, §7)

    def accept_leader(self, request):
        self.observe_term(request["term"])
        if request["term"] < self.term:
            return False
        self.become_follower()
        self.reset_election_timer()
        return True

    def append_reply(self, success, next_index):
        return {"term": self.term, "success": success, "next_index": next_index}

    def on_append_entries(self, request):
        prev_index, entries = request["prev_index"], request["entries"]
        if not self.accept_leader(request):
            return self.append_reply(False, prev_index + 1)
        if prev_index > self.log.last_index():
            return self.append_reply(False, self.log.last_index() + 1)
        # Whatever the snapshot covers is committed, and so matches the leader's log.
        compacted = self.log.snapshot["index"]
        if prev_index >= compacted and self.log.term_at(prev_index) != request["prev_term"]:
            return self.append_reply(False, min(prev_index, self.commit_index + 1))
        for position, entry in enumerate(entries):
            if entry["index"] > compacted and self.log.term_at(entry["index"]) != entry["term"]:
                if entry["index"] <= self.log.last_index():
                    self.report(f"truncating the log from index {entry['index']}")
                self.log.write(entries[position:])
                break
        match_index = prev_index + len(entries)
        self.commit(min(request["commit_index"], match_index))
        return self.append_reply(True, match_index + 1)

    def on_install_snapshot(self, request):
        snapshot = request["snapshot"]
        if not self.accept_leader(request):
            return self.append_reply(False, snapshot["index"])
        if snapshot["index"] > self.commit_index:
            matches = self.log.term_at(snapshot["index"]) == snapshot["term"]
            self.log.reset(snapshot, self.log.after(snapshot["index"]) if matches else [])
            self.restore_snapshot()
            self.report(f"installed a snapshot at index {snapshot['index']}")
        return self.append_reply(True, snapshot["index"] + 1)

    # The state machine and compaction (§7)

    def commit(self, index):
        while self.commit_index < index:
            self.commit_index += 1
            self.apply(self.log.get(self.commit_index))
        if self.commit_index - self.log.snapshot["index"] >= ENTRIES_PER_SNAPSHOT:
            self.take_snapshot(self.commit_index)

    def apply(self, entry):
        if "session" in entry:
            if entry["seq"] <= self.sessions.get(entry["session"], 0):
                return
            self.sessions[entry["session"]] = entry["seq"]
        self.store.update(entry.get("set", {}))

    def take_snapshot(self, index):
        snapshot = {"index": index, "term": self.log.term_at(index), "store": dict(self.store),
                    "sessions": dict(self.sessions), "voters": self.log.configuration_at(index)["voters"]}
        self.log.reset(snapshot, self.log.after(index))

    def restore_snapshot(self):
        self.commit_index = self.log.snapshot["index"]
        self.store = dict(self.log.snapshot["store"])
        self.sessions = dict(self.log.snapshot["sessions"])

    # Clients (§8) and membership (thesis §4.1)

    def require_leader(self):
        if self.role != "leader":
            raise Rejected("not the leader")

    async def wait_until(self, condition):
        """Waits for the followers to make condition true. Fails if leadership is lost first."""
        future = asyncio.get_running_loop().create_future()
        self.waiters.append((condition, future))
        self.wake_replication()
        self.advance_commit_index()
        await future

    async def propose(self, command):
        self.require_leader()
        index = self.log.last_index() + 1
        self.log.write([{"index": index, "term": self.term, **command}])
        await self.wait_until(lambda: self.commit_index >= index)
        return index

    async def commit_in_current_term(self):
        """A leader knows what is committed only once it has committed an entry of its own."""
        while self.role != "leader" or self.log.term_at(self.commit_index) != self.term:
            await self.propose({})

    async def confirm_leadership(self):
        self.read_round += 1
        read_round = self.read_round
        await self.wait_until(
            lambda: self.is_quorum(self.acknowledged_by(lambda progress: progress.read_round >= read_round)))

    async def on_get(self, request):
        key = string_field(request, "key")
        if request.get("read") != "stale":
            await self.commit_in_current_term()
            await self.confirm_leadership()
        return {"value": self.store.get(key)}

    async def on_set(self, request):
        command = {"set": {string_field(request, "key"): string_field(request, "value")}}
        if "session" in request:
            command.update(session=str(request["session"]), seq=request["seq"])
        await self.propose(command)
        return {}

    async def on_change_membership(self, request):
        members = request.get("members")
        if not isinstance(members, list) or not members or any(id not in list(self.peers) for id in members):
            raise Rejected("members must be a list of ids from --nodes")
        await self.commit_in_current_term()
        if self.configuration()["index"] > self.commit_index:
            raise Rejected("another change is uncommitted")
        if len(set(members) ^ set(self.voters())) > 1:
            raise Rejected("only one node can be added or removed at a time")
        self.report(f"proposing the voters {members}")
        await self.propose({"voters": sorted(set(members))})
        return {}

    async def handle(self, line):
        try:
            request = json.loads(line)
        except ValueError:
            raise Rejected("invalid JSON") from None
        op = request.get("op") if isinstance(request, dict) else None
        if op in ("ping", "add-learner"):
            return {}
        if op == "status":
            return {"role": self.role, "term": self.term}
        if op == "get":
            return await self.on_get(request)
        if op == "set":
            return await self.on_set(request)
        if op == "session":
            return {"session": await self.propose({})}
        if op == "change-membership":
            return await self.on_change_membership(request)
        if op == "request-vote":
            return self.on_request_vote(request)
        if op == "append-entries":
            return self.on_append_entries(request)
        if op == "install-snapshot":
            return self.on_install_snapshot(request)
        raise Rejected("unknown op")

    async def serve(self, reader, writer):
        try:
            while (line := await reader.readline()).endswith(b"\n"):
                try:
                    reply = {"ok": True, **await self.handle(line)}
                except Rejected as error:
                    reply = {"ok": False, "error": {"message": str(error)}}
                writer.write(encode(reply))
                await writer.drain()
        except ConnectionError:
            pass
        finally:
            writer.close()


def string_field(request, name):
    if not isinstance(request.get(name), str):
        raise Rejected(f"{name} must be a string")
    return request[name]


async def main():
    flags = dict(zip(sys.argv[1::2], sys.argv[2::2]))
    addresses = dict(node.split("=") for node in flags["--nodes"].split(","))
    voters = flags["--voters"].split(",") if "--voters" in flags else list(addresses)
    node = Node(flags["--id"], addresses, voters, flags["--data"])
    async with await asyncio.start_server(node.serve, *split_address(flags["--listen"]), limit=MAX_LINE_BYTES):
        await node.run_election_timer()


if __name__ == "__main__":
    asyncio.run(main())
