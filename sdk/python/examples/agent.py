"""An agent who accepts every offer, asks for a booking number and closes the conversation.

Usage: ANTIPHON_TOKEN=TOKEN python agent.py URL...
"""

import asyncio
import contextlib
import os
import sys

from antiphon import AntiphonError, AsyncAgentSession, AsyncClient, api


async def handle(session: AsyncAgentSession, event: api.AgentSessionResponse) -> None:
    if event.offer:
        print("accepted", await session.accept(event.offer), flush=True)
    elif event.item and (message := event.item.item.message):
        conversation_id = event.item.conversation_id
        if message.author.kind != "KIND_CUSTOMER":
            return
        if any(character.isdigit() for character in message.text):
            await session.reply(conversation_id, "Thank you. I have changed your flight.")
            await session.close_conversation(conversation_id)
        else:
            await session.reply(conversation_id, "Of course. What is your booking number?")


async def main() -> None:
    async with AsyncClient(sys.argv[1:], os.environ["ANTIPHON_TOKEN"]) as client:
        session = await client.log_in("grace-miller")
        try:
            async for event in session:
                try:
                    await handle(session, event)
                except AntiphonError as error:
                    # For example, the offer has expired or the customer has left.
                    print(error, file=sys.stderr)
        finally:
            await session.log_out()


with contextlib.suppress(KeyboardInterrupt):
    asyncio.run(main())
