"""A customer's side of one conversation.

Invariant: the stream resumes after the last item that it queued, so the application receives each
transcript item once and in order.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence

from . import api
from ._blocking import Blocking, LoopThread, blocking
from ._connection import Caller
from ._services import ConversationService
from ._stream import AsyncStream, Stream

Event = api.StreamConversationResponse
PATH = "antiphon.api.v1.ConversationService/StreamConversation"
ENDED_STATES = {f"CONVERSATION_STATE_{state}" for state in ("WRAP_UP", "CLOSED", "ABANDONED")}


class AsyncChat(AsyncStream[Event]):
    """A conversation as its customer sees it. Iteration ends when the conversation does."""

    def __init__(self, caller: Caller, conversation_id: str, cursor: int) -> None:
        self._resume = api.ConversationStreamStart(conversation_id=conversation_id, cursor=cursor)
        super().__init__(caller, PATH, api.StreamConversationRequest(start=self._resume), Event)
        self.conversation_id = conversation_id
        self._service = ConversationService(caller)
        self._sending = asyncio.Lock()

    def _translate(self, event: Event) -> Iterable[Event]:
        if event.item:
            self._resume.cursor = event.item.sequence
            change = event.item.change
            self._is_complete = bool(change and change.kind in ("KIND_CLOSED", "KIND_ABANDONED"))
        elif event.welcome:
            summary = event.welcome.conversation
            has_read_all = self._resume.cursor >= summary.last_sequence
            self._is_complete = has_read_all and summary.state in ENDED_STATES
        return [event]

    async def messages(self) -> AsyncIterator[api.CustomerMessage]:
        """Yields only the messages of the stream, including the customer's own."""
        async for event in self:
            if event.item and event.item.message:
                yield event.item.message

    async def send(
        self, text: str, *, attachments: Sequence[api.Attachment] = (), request_id: str = ""
    ) -> api.SendResponse:
        """Sends a message, and returns when it is stored. Concurrent messages keep their order."""
        async with self._sending:
            return await self._service.send(
                conversation_id=self.conversation_id,
                request_id=request_id,
                text=text,
                attachments=attachments,
            )

    async def close(self, reason: str = "") -> None:
        """Closes the conversation, after the messages that are being sent."""
        async with self._sending:
            await self._service.close(conversation_id=self.conversation_id, reason=reason)

    async def rate(self, score: int, comment: str = "") -> None:
        """Rates the conversation from 1 to 5."""
        await self._service.rate(conversation_id=self.conversation_id, score=score, comment=comment)


class Chat(Stream[Event], Blocking[AsyncChat]):
    """A conversation as its customer sees it. Iteration ends when the conversation does."""

    def __init__(self, inner: AsyncChat, thread: LoopThread) -> None:
        super().__init__(inner, thread)
        self._inner = inner
        self.conversation_id = inner.conversation_id

    def messages(self) -> Iterator[api.CustomerMessage]:
        """Yields only the messages of the stream, including the customer's own."""
        return (event.item.message for event in self if event.item and event.item.message)

    send = blocking(AsyncChat.send)
    close = blocking(AsyncChat.close)
    rate = blocking(AsyncChat.rate)
