"""The part of a lock's guard that is the same with and without asyncio."""

import functools
import inspect
import sys
import warnings
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from types import FrameType
from typing import Literal, NamedTuple

from .._acquire.state import ClientState
from .._platform import log
from .._platform.caller import Caller
from .._platform.interrupts import is_entering_with, is_success
from .._platform.steps import Steps, run
from .._protocol import values
from .._registry import registry
from .._registry.caller_holds import Listing
from .._renewer.hold import Ending, Hold, LostReason
from ..errors import Error, NotHolder, Unavailable
from .release import end, end_lost


class _Block(NamedTuple):
    """An open `with` block on a guard."""

    # The ID of the frame whose `with` statement it is, or None if it was begun by a call, as with an `ExitStack`.
    statement: int | None
    # As `_running_generator` gave it at the start of the block, or None for the outermost block.
    generator: int | None


class Guard:
    """A lock that was granted. `is_for_block` says that a `with` statement is about to take the guard."""

    def __init__(self, client: ClientState, hold: Hold, keep: float, *, is_for_block: bool) -> None:
        self.name: str = hold.name
        self.names: list[str] = list(hold.terms.names)
        self.token: str = hold.token
        self.fence: int = hold.fence
        self.period: datetime | None = hold.period
        self._client = client
        self._hold = hold
        self._listing = Listing(hold, is_for_block=is_for_block)
        # The only caller that may be in `with` blocks on this guard. It is a dict because `setdefault` is atomic.
        self._entrant: dict[None, Caller] = {}
        # Outermost first. The block of a generator may outlast the blocks around it.
        self._open_blocks: list[_Block] = []
        # Whether the outermost block has succeeded, if it has ended before another.
        self._has_succeeded: bool | None = None
        self._after_success = Ending(keep, "done" if hold.is_scheduled else None)
        # A callback instead of `__del__`, so that none runs after a release: it would swallow a KeyboardInterrupt.
        alarm = release_orphan if is_for_block else _warn_of_orphan
        hold.alarms.append(weakref.ref(self, functools.partial(alarm, client, hold)))

    @property
    def held(self) -> bool:
        """Whether the lock is surely yours at this moment. Once it isn't, it never is again."""
        return self.valid_for > 0

    @property
    def valid_for(self) -> float:
        """How many seconds the lock is surely yours if no further renewal succeeds."""
        return self._hold.valid_for()

    @property
    def lost_reason(self) -> LostReason | None:
        """Why the lock was lost. None while it is held, and after it was released.

        `expired`: no renewal succeeded in time. `not_holder`: the cluster says so, because the lock was broken or
        released by someone else; or this is a forked child. `wrong_cluster`: the nodes that answer belong to another
        cluster.
        """
        self._hold.valid_for()
        return self._hold.lost_reason or ("not_holder" if self._hold.is_left_to_parent else None)

    def _begin_block(self, frame: FrameType | None) -> None:
        """`frame` is the one that has called `__enter__`, or awaits `__aenter__`."""
        self._hold.refuse_reuse()
        if not self.held:
            if not self._open_blocks:  # No `__exit__` will follow.
                self._give_up_lost(self._hold.after_failure)
            raise self._hold.error()
        caller = Caller(blocks=self._hold.caller.blocks)
        if not self._entrant.setdefault(None, caller).is_same(caller):
            raise NotHolder(
                f"the lock {self.name!r} is in a `with` block of another thread, task or greenlet: "
                "each of them must take it with its own `lock()`"
            )
        statement = id(frame) if frame and is_entering_with(frame) else None
        generator = _running_generator(frame) if self._open_blocks else None
        self._open_blocks.append(_Block(statement, generator))
        if len(self._open_blocks) == 1:
            self._listing.enter(frame)

    def _leave_to_other_blocks(self, error: BaseException | None, frame: FrameType | None) -> None:
        """Ends a block that is not the last. The lock stays held, and the outermost block decides the result of a job."""
        generator = _running_generator(frame)
        ended = self._open_blocks.pop(self._position_of_block(frame, generator))
        is_outermost = ended.generator is None
        # Without a statement, that is a guess. A guess must not record a success.
        if is_outermost and (ended.statement == id(frame) or not is_success(error)):
            self._has_succeeded = is_success(error)
        if is_outermost and self.held and any(block.generator not in (0, generator) for block in self._open_blocks):
            log.warn_aloud(
                f"the lock {self.name!r} is still held after its outermost `with` block, because a suspended generator "
                "is inside another block on it: finish or close that generator first"
            )
        if error is None and not self._hold.is_given_up and not self.held:
            raise self._hold.error()

    def _position_of_block(self, frame: FrameType | None, generator: int) -> int:
        """The innermost block that this frame may be ending. A generator usually ends its blocks itself."""
        blocks = self._open_blocks
        own = [position for position, block in enumerate(blocks) if block.statement == id(frame)]
        by_call = [position for position, block in enumerate(blocks) if block.statement is None]
        likely = [position for position in by_call if blocks[position].generator in (None, generator)]
        return max(own or likely or by_call, default=len(blocks) - 1)

    def _keeping(self, seconds: object) -> Ending:
        if self._hold.is_scheduled:
            raise ValueError("keep can't be used on a lock with a schedule: call done() instead")
        return Ending(keep=values.keep_after_work(seconds))

    def _with_result(self, result: Literal["done", "failed"]) -> Ending:
        if not self._hold.is_scheduled:
            raise ValueError(f"{result}() needs a lock with a schedule: call release() instead")
        return Ending(result=result)

    def _is_to_be_ended(self, ending: Ending) -> bool:
        """Whether the lock is still to be released. If it was lost, this raises `NotHolder`, once."""
        if self._hold.is_given_up:
            return False
        if not self.held:
            self._give_up_lost(ending)
            raise self._hold.error()
        return True

    def _give_up_lost(self, ending: Ending) -> None:
        self._hold.give_up()
        if not self._hold.left_to_keep(ending):  # After work that is done, a release would only hasten a repeat.
            end_lost(self._client, self._hold)

    def _end(self, ending: Ending) -> Steps[None]:
        self._hold.give_up()
        try:
            yield from end(self._client, self._hold, ending)
        except NotHolder as refusal:
            self._hold.lose("not_holder", str(refusal))
            raise self._hold.error() from None

    def _end_in_background(self, ending: Ending) -> Steps[None]:
        """Takes over from an `_end` that was interrupted."""
        self._hold.give_up()
        yield from self._client.clean_up(functools.partial(end, self._client, self._hold, ending))

    @contextmanager
    def _end_of_block(self, error: BaseException | None) -> Iterator[Ending]:
        """Says how to end the hold after its last `with` block. `sys.exit()` in there is a success."""
        if error is None and self._hold.is_left_to_parent:
            # To raise would break a program that forks in the block on purpose, while the parent holds the lock for both.
            log.warning("this forked process has run a `with` block without the lock %r: its parent has it", self.name)
        if self._has_succeeded and isinstance(error, GeneratorExit):
            error = None  # The work has only left a generator unfinished.
        succeeded = is_success(error) and self._has_succeeded is not False
        ending = self._after_success if succeeded else self._hold.after_failure
        keeps = self._hold.left_to_keep(ending) > 0
        try:
            yield ending
        except Error as trouble:
            # An error of the work says more. And after an error of a plain release, a caller might do the work twice.
            if succeeded and (keeps or not isinstance(trouble, Unavailable)):
                raise
            if isinstance(trouble, Unavailable):
                log.warning("the lock %r is not released yet: %s", self.name, trouble)


def _running_generator(frame: FrameType | None) -> int:
    """The ID of the nearest generator's frame on the stack, or 0. A reference would keep its variables alive."""
    while frame and not frame.f_code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        frame = frame.f_back
    return id(frame) if frame else 0


def release_orphan(client: ClientState, hold: Hold, _reference: object) -> None:
    """Releases a lock whose `with` statement is over, but was interrupted before it could do that."""
    if hold.valid_for():
        hold.give_up()
        run(client.clean_up(functools.partial(end, client, hold, hold.after_failure)))
    elif not hold.is_given_up:
        hold.give_up()
        end_lost(client, hold)


def _warn_of_orphan(_client: ClientState, hold: Hold, _reference: object) -> None:
    if not sys.is_finalizing() and hold.valid_for():
        registry.forget(hold)
        message = f"the lock {hold.name!r} was garbage-collected without a release, and is still being renewed"
        log.warning("%s", message)
        warnings.warn(message, ResourceWarning, stacklevel=2)
