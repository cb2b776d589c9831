"""An agent's session: heartbeats, actions and a stream of changes.

After each reconnect, the server sends a snapshot of the agent's work. `Delivered` compares it with
what the application has already received, so that the application sees only the changes.
"""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from . import api
from ._blocking import Blocking, LoopThread, blocking
from ._connection import Caller, cancel, log, new_id
from ._errors import AntiphonError, is_temporary
from ._services import AgentService
from ._stream import AsyncStream, Stream

Event = api.AgentSessionResponse
PATH = "antiphon.api.v1.AgentService/AgentSession"


@dataclass
class _Progress:
    """The numbers of the last item and the last note that were delivered."""

    item: int = 0
    note: int = 0


class Delivered:
    """The conversations and offers that the application knows. It performs no I/O."""

    def __init__(self) -> None:
        self._conversations: dict[str, _Progress] = {}
        self._offers: dict[str, str] = {}  # The conversation ID of each offer.
        self._seen: set[str] | None = None  # The IDs in the snapshot that is arriving.

    def changes(self, event: Event) -> Iterator[Event]:
        """Yields the events that a response adds to what the application knows."""
        if event.conversation:
            yield from self._assigned(event.conversation)
        elif event.snapshot_complete:
            yield from self._ended_while_disconnected(event.snapshot_complete.missing_cells)
            yield event
        elif self._record(event):
            yield event

    def _record(self, event: Event) -> bool:
        """Records an event, and returns whether it is new."""
        if event.welcome:
            self._seen = set()
        elif event.item and (progress := self._conversations.get(event.item.conversation_id)):
            if event.item.item.sequence <= progress.item:
                return False
            progress.item = event.item.item.sequence
        elif event.note and (progress := self._conversations.get(event.note.conversation_id)):
            if event.note.note.number <= progress.note:
                return False
            progress.note = event.note.note.number
        elif event.offer:
            self._see(event.offer.offer_id)
            if event.offer.offer_id in self._offers:
                return False
            self._offers[event.offer.offer_id] = event.offer.conversation.conversation_id
        elif event.offer_ended:
            self._offers.pop(event.offer_ended.offer_id, None)
        elif event.removed:
            self._conversations.pop(event.removed.conversation_id, None)
        return True

    def _see(self, id: str) -> None:
        if self._seen is not None:
            self._seen.add(id)

    def _assigned(self, assigned: api.AssignedConversation) -> Iterator[Event]:
        summary, id = assigned.conversation, assigned.conversation.conversation_id
        self._see(id)
        if id in self._conversations:
            yield Event(summary=summary)
        else:
            self._conversations[id] = _Progress()
            yield Event(conversation=api.AssignedConversation(conversation=summary))
        for item in assigned.items:
            yield from self.changes(Event(item=api.ConversationItem(conversation_id=id, item=item)))
        for note in assigned.notes:
            yield from self.changes(Event(note=api.ConversationNote(conversation_id=id, note=note)))

    def _ended_while_disconnected(self, missing_cells: Sequence[int]) -> Iterator[Event]:
        if (seen := self._seen) is None:
            return
        # A conversation ID starts with its cell. A later snapshot covers the missing cells.
        missing = tuple(f"c{cell}-" for cell in missing_cells)
        for id in list(self._conversations):
            if id not in seen and not id.startswith(missing):
                reason = "the conversation ended or was reassigned while the stream was down"
                removed = api.ConversationRemoved(conversation_id=id, reason=reason)
                yield from self.changes(Event(removed=removed))
        for offer_id, id in list(self._offers.items()):
            if offer_id not in seen and not id.startswith(missing):
                ended = api.OfferEnded(offer_id=offer_id, conversation_id=id)
                yield from self.changes(Event(offer_ended=ended))
        if not missing:
            self._seen = None


@dataclass
class _Ownership:
    epoch: int = 0
    # Serializes the actions on a conversation, so that none overtakes a retry.
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class AsyncAgentSession(AsyncStream[Event]):
    """A logged-in agent. Heartbeats are sent in the background until it disconnects.

    A `conversation` event announces an assignment and has no transcript. Every item and note, old
    or new, follows once as an `item` or `note` event.
    """

    def __init__(self, caller: Caller, agent: str, ready: bool) -> None:
        status = api.AgentStatus(ready=ready)
        self._hello = api.LogInRequest(
            agent=agent, request_id=new_id(), device_id=new_id(), status=status
        )
        super().__init__(caller, PATH, api.AgentSessionRequest(hello=self._hello), Event)
        self._service = AgentService(caller)
        self._delivered = Delivered()
        self._owned: dict[str, _Ownership] = {}
        # The last item that the application has received. `_delivered` includes the queued ones.
        self._read_sequences: dict[str, int] = {}
        self._heartbeat_interval = 5.0

    @property
    def session_id(self) -> int:
        """The `session` for the calls of `client.agent`."""
        return self._hello.session

    def owner_epoch(self, conversation_id: str) -> int:
        """Returns the `owner_epoch` for the calls of `client.agent`."""
        return self._ownership(conversation_id).epoch

    def _ownership(self, conversation_id: str) -> _Ownership:
        if conversation_id not in self._owned:
            raise AntiphonError("NOT_OWNER", f"{conversation_id} is not assigned to this agent")
        return self._owned[conversation_id]

    def _own(self, conversation_id: str, epoch: int) -> None:
        ownership = self._owned.setdefault(conversation_id, _Ownership())
        ownership.epoch = max(ownership.epoch, epoch)

    def _identity(self) -> dict[str, Any]:
        return {"agent": self._hello.agent, "session": self._hello.session}

    def _translate(self, event: Event) -> Iterable[Event]:
        if event.welcome:
            # A hello that resumes the session is another request, so it needs another ID.
            self._hello.session, self._hello.request_id = event.welcome.session, new_id()
            self._heartbeat_interval = max(event.welcome.heartbeat_ms / 1000, 0.1)
        for change in self._delivered.changes(event):
            if change.conversation:
                summary = change.conversation.conversation
                self._own(summary.conversation_id, summary.owner_epoch)
            elif change.summary and change.summary.conversation_id in self._owned:
                self._own(change.summary.conversation_id, change.summary.owner_epoch)
            elif change.removed:
                self._owned.pop(change.removed.conversation_id, None)
            yield change

    async def _run(self) -> None:
        tasks = [asyncio.create_task(it) for it in (super()._run(), self._send_heartbeats())]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        finally:
            await cancel(*tasks)

    async def _send_heartbeats(self) -> None:
        await self._started.wait()
        while True:
            await asyncio.sleep(self._heartbeat_interval)
            try:
                await self._service.heartbeat(**self._identity())
            except AntiphonError as error:
                if not is_temporary(error):
                    raise
                log.warning("%s", error)

    async def receive(self, timeout: float | None = None) -> Event | None:
        """Returns the next event, and counts its item as read. See `AsyncStream.receive`."""
        event = await super().receive(timeout)
        if event and event.item:
            self._read_sequences[event.item.conversation_id] = event.item.item.sequence
        elif event and event.removed:
            self._read_sequences.pop(event.removed.conversation_id, None)
        return event

    async def accept(self, offer: api.Offer) -> str:
        """Accepts an offer, and returns the conversation's ID."""
        accepted = await self._service.accept_offer(
            **self._identity(), offer_id=offer.offer_id, owner_epoch=offer.owner_epoch
        )
        self._own(accepted.conversation_id, accepted.owner_epoch)
        return accepted.conversation_id

    async def decline(self, offer: api.Offer, reason: str = "") -> None:
        """Declines an offer."""
        identity = self._identity()
        await self._service.decline_offer(**identity, offer_id=offer.offer_id, reason=reason)

    async def pick(self, conversation_id: str) -> None:
        """Takes a waiting conversation without an offer. The agent need not be ready."""
        identity = self._identity()
        picked = await self._service.pick_conversation(**identity, conversation_id=conversation_id)
        self._own(conversation_id, picked.owner_epoch)

    async def reply(
        self,
        conversation_id: str,
        text: str,
        *,
        attachments: Sequence[api.Attachment] = (),
        request_id: str = "",
    ) -> api.ReplyResponse:
        """Sends a message, and returns when it is stored. Concurrent replies keep their order."""
        ownership = self._ownership(conversation_id)
        async with ownership.lock:
            return await self._service.reply(
                **self._identity(),
                request_id=request_id,
                conversation_id=conversation_id,
                owner_epoch=ownership.epoch,
                text=text,
                attachments=attachments,
            )

    async def close_conversation(self, conversation_id: str, reason: str = "") -> None:
        """Closes a conversation, after the replies that are being sent.

        The items that the application has received count as read. A later message from the
        customer keeps the ticket open.
        """
        ownership = self._ownership(conversation_id)
        read_sequence = self._read_sequences.get(conversation_id)
        async with ownership.lock:
            await self._service.close_conversation(
                **self._identity(),
                conversation_id=conversation_id,
                owner_epoch=ownership.epoch,
                reason=reason,
                read_sequence=read_sequence,
            )

    async def set_status(self, ready: bool, reason: str = "") -> None:
        """Sets the agent's status to ready, or to not ready with a reason such as `lunch`."""
        status = api.AgentStatus(ready=ready, reason=reason)
        await self._service.set_status(**self._identity(), status=status)

    async def log_out(self) -> None:
        """Disconnects, and ends the agent's session on all devices."""
        await self.disconnect()
        await self._service.log_out(**self._identity())


class AgentSession(Stream[Event], Blocking[AsyncAgentSession]):
    """A logged-in agent. See `AsyncAgentSession` for its events."""

    def __init__(self, inner: AsyncAgentSession, thread: LoopThread) -> None:
        super().__init__(inner, thread)
        self._inner = inner

    @property
    def session_id(self) -> int:
        """The `session` for the calls of `client.agent`."""
        return self._inner.session_id

    def owner_epoch(self, conversation_id: str) -> int:
        """Returns the `owner_epoch` for the calls of `client.agent`."""
        return self._inner.owner_epoch(conversation_id)

    accept = blocking(AsyncAgentSession.accept)
    decline = blocking(AsyncAgentSession.decline)
    pick = blocking(AsyncAgentSession.pick)
    reply = blocking(AsyncAgentSession.reply)
    close_conversation = blocking(AsyncAgentSession.close_conversation)
    set_status = blocking(AsyncAgentSession.set_status)
    log_out = blocking(AsyncAgentSession.log_out)
