"""The test's own view of a row's locks, in a cluster or in files. It does not go through the command line."""

import fcntl
import shutil


class ClusterLocks:
    def __init__(self, cluster, names, obstacle):
        self.cluster, self.names, self.endpoints = cluster, names, cluster.endpoints
        self.obstacle, self.taken = obstacle, []

    def take(self):
        for name in self.names:
            if self.obstacle == "pause":
                self.cluster.ask("/v1/admin/locks/pause", {"name": name, "reason": "a test"})
            elif self.obstacle in ("number", "newer-build"):
                self.cluster.release(self.cluster.hold(name, sequence=8))
            self.taken.append(name if self.obstacle else self.cluster.hold(name))

    def release(self):
        while self.taken:
            taken = self.taken.pop()
            if self.obstacle:
                self.cluster.ask("/v1/admin/locks/resume", {"name": taken})
            else:
                self.cluster.release(taken)

    def has_waiter(self):
        return self.cluster.get(self.names[0])["waiters"] > 0

    def is_held(self, name, fence):
        return any(holder["fence"] == fence and not holder["done"] for holder in self.holders(name))

    def take_away(self, name, fence):
        self.cluster.break_lock(name, fence, holder_is_dead=True)

    def left(self):
        """The locks that are neither free, nor kept after a success, nor in the cooldown after a loss."""
        return [name for name in self.names if any(not holder["done"] for holder in self.holders(name))]

    def successes(self):
        """The fencing tokens of the runs that count as done."""
        kept = {holder["fence"] for holder in self.holders(self.names[0]) if holder["done"]}
        return kept | {hold["fence"] for hold in self.history() if hold["result"] == "done"}

    def holders(self, name):
        return [holder for holder in self.cluster.get(name)["holders"] if not holder["cooldown"]]

    def history(self):
        return [hold for name in self.names for hold in self.cluster.ask(f"/v1/locks/history?name={name}")["holds"]]


class FileLocks:
    def __init__(self, folder, names):
        folder.mkdir(mode=0o700)
        self.folder, self.names, self.endpoints = folder, names, f"file://{folder}"
        self.taken = []

    def path_of(self, name):
        return self.folder / f"{name}.lock"

    def take(self):
        for name in self.names:
            path = self.path_of(name)
            path.touch(mode=0o600)
            self.taken.append(path.open())
            fcntl.flock(self.taken[-1], fcntl.LOCK_EX)

    def release(self):
        while self.taken:
            with self.taken.pop() as file:
                # A process that another thread is starting has the file open too, so closing it is not enough.
                fcntl.flock(file, fcntl.LOCK_UN)

    def has_waiter(self):
        return (self.folder / f".{self.path_of(self.names[0]).name}.queue").exists()

    def is_held(self, name, _fence=None):
        try:
            with self.path_of(name).open() as file:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                fcntl.flock(file, fcntl.LOCK_UN)
        except BlockingIOError:
            return not self.taken
        except FileNotFoundError:
            pass
        return False

    def take_away(self, _name, _fence):
        shutil.rmtree(self.folder, ignore_errors=True)

    def left(self):
        return [name for name in self.names if self.is_held(name)]

    def successes(self):
        return set()

    def history(self):
        return []


class PathLocks(FileLocks):
    """The locks of --file. Their names are paths from the row's folder, and their files have another program's text."""

    def __init__(self, folder, names):
        super().__init__(folder, [f"{folder.name}/{name}" for name in names])
        for name in self.names:
            self.path_of(name).write_text("another program's text\n")

    def path_of(self, name):
        return self.folder.parent / name
