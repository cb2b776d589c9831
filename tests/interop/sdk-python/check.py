"""Tests the installed SDK against three real nodes. The last test kills one of them."""

import asyncio
import contextlib
import io
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx

from antiphon import AntiphonError, AsyncClient, Client, api

ROOT = Path(__file__).resolve().parents[3]
TOKEN, HOME, OTHER = (os.environ[it] for it in ("ANTIPHON_TOKEN", "HOME_URL", "OTHER_URL"))
DIALOGUE = [
    "Bob: Can I change my flight?",
    "Grace Miller: Of course. What is your booking number?",
    "Bob: It is AB1234.",
    "Grace Miller: Thank you. I have changed your flight.",
]
# The customers send this many messages each. The site is killed after a third of them.
MESSAGES = [str(number) for number in range(60)]


def python(*arguments: str) -> list[str]:
    return subprocess.check_output([sys.executable, *arguments], text=True, timeout=60).splitlines()


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.admin = self.enterContext(Client(HOME, TOKEN))

    def start_example(self, name: str, argument: str, **env: str) -> subprocess.Popen[str]:
        command = [sys.executable, str(ROOT / "sdk/python/examples" / name), argument]
        process = subprocess.Popen(command, env=os.environ | env, stdout=subprocess.PIPE, text=True)
        self.enterContext(process)
        self.addCleanup(process.terminate)
        return process

    def inbox_key(self, name: str) -> str:
        scopes = ["tickets:read", "tickets:write"]
        return self.admin.api_key.create_api_key(name=name, scopes=scopes).key


def create_ticket(client: Client, subject: str) -> str:
    created = client.ticket.create_ticket(account="web-us", customer="mo", subject=subject)
    return created.ticket.ticket_id


def comments(client: Client, ticket_id: str) -> list[tuple[str, bool, list[bytes]]]:
    """Returns each comment's text, whether it is public, and the content of its files."""
    found = []
    for entry in client.ticket.get_ticket(ticket_id=ticket_id).entries:
        ids = [file.id for file in entry.attachments]
        files = [client.download_ticket_file(ticket_id, entry.sequence, id) for id in ids]
        if entry.kind == "ENTRY_KIND_COMMENT":
            found.append((entry.text, entry.public, files))
    return found


class Inbox(Case):
    def test_the_inbox_section_of_the_readme(self) -> None:
        client = self.admin.with_token(self.inbox_key("readme"))
        password = "plum orbit canal 73"
        self.admin.user.add_user(name="mia", role="ROLE_SUPERVISOR", password=password)
        ticket_id = create_ticket(client, "My invoice")
        # With these, the view has more than one page.
        others = [create_ticket(client, f"Question {number}") for number in range(50)]
        readme = (ROOT / "sdk/python/README.md").read_text()
        section = readme.partition("## Work with the inbox")[2].partition("### Follow changes")[0]
        code = "".join(re.findall(r"```python\n(.*?)```", section, re.DOTALL))
        with contextlib.redirect_stdout(io.StringIO()) as output:
            exec(code, {"client": client, "api": api})

        listed = [line.split()[0] for line in output.getvalue().splitlines()]
        created = [ticket_id, *others]
        self.assertCountEqual([it for it in listed if it in created], created)
        files = [b"Total: 42 EUR"]
        expected = [("Here is your invoice.", True, files), ("Sent a copy.", False, files)]
        self.assertEqual(comments(client, ticket_id), expected)
        ticket = client.ticket.get_ticket(ticket_id=ticket_id).ticket
        self.assertEqual(ticket.status, "TICKET_STATUS_RESOLVED")
        self.assertEqual((ticket.assignee, ticket.tags), ("mia", ["billing"]))
        unassign = api.TicketChanges(assignee="")
        with self.assertRaisesRegex(AntiphonError, "CONFLICT"):
            client.ticket.update_ticket(ticket_id=ticket_id, revision=1, changes=unassign)
        updated = client.ticket.update_ticket(
            ticket_id=ticket_id, revision=ticket.revision, changes=unassign
        )
        self.assertEqual(updated.ticket.assignee, "")

    def test_a_repeated_reply_or_note_is_stored_once(self) -> None:
        client, content = self.admin, bytes(range(256)) * 1024
        ticket_id = create_ticket(client, "Twice")
        for _ in range(2):
            ids = [client.upload_ticket_file(ticket_id, "数据.bin", content).id]
            client.ticket.reply_to_ticket(
                request_id="reply", ticket_id=ticket_id, text="Reply", attachment_ids=ids
            )
            note = api.NewComment(text="Note", attachment_ids=ids)
            client.ticket.update_ticket(request_id="note", ticket_id=ticket_id, comment=note)
        expected = [("Reply", True, [content]), ("Note", False, [content])]
        self.assertEqual(comments(client, ticket_id), expected)

    def test_a_refused_upload_has_a_reason(self) -> None:
        ticket_id = create_ticket(self.admin, "A program")
        with self.assertRaisesRegex(AntiphonError, "file transfer failed with NOT_ALLOWED"):
            self.admin.upload_ticket_file(
                ticket_id, "run", Path(sys.executable).read_bytes()[:4096]
            )


class Basics(Case):
    def test_the_examples_and_the_first_chats_in_the_documentation(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as unused:
            port = str(unused.getsockname()[1])
        url = f"http://127.0.0.1:{port}"
        added = self.admin.webhook.add_webhook(
            url=url, allow_private_host=True, event_types=["conversation.closed"]
        )
        receiver = self.start_example("webhook_receiver.py", port, WEBHOOK_SECRET=added.secret)
        agent = self.start_example("agent.py", OTHER)
        assert receiver.stdout and agent.stdout
        self.assertIn("listening", receiver.stdout.readline())
        self.assertEqual(httpx.post(url, content="{}").status_code, 400)

        self.assertEqual(python(str(ROOT / "sdk/python/examples/customer.py"), HOME), DIALOGUE)
        accepted = {agent.stdout.readline().split()[1]}
        for page in "sdk/python/README.md", "docs/how-to/first-chat-python.md":
            code = re.findall(r"```python\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)[0]
            self.assertLessEqual(len(code.splitlines()), 10)
            self.assertEqual(python("-c", code.replace("http://127.0.0.1:7400", HOME)), DIALOGUE)
            accepted.add(agent.stdout.readline().split()[1])
        while accepted:
            event_type, subject = receiver.stdout.readline().split()
            self.assertEqual(event_type, "conversation.closed")
            accepted.discard(subject)
        agent.send_signal(signal.SIGINT)
        self.assertEqual(agent.wait(), 0)

    def test_a_closed_chat_can_be_read_from_any_cursor(self) -> None:
        # Test traffic has no ticket, which would offer the unanswered chat to later tests' agents.
        chat = self.admin.open_chat(account="web-us", customer="li", text="你好", synthetic=True)
        sent = chat.send("again", request_id="mine")
        self.assertEqual(chat.send("again", request_id="mine").sequence, sent.sequence)
        chat.close()
        last = max(event.item.sequence for event in chat if event.item)
        for cursor, texts in (0, ["你好", "again"]), (1, ["again"]), (last, []):
            resumed = self.admin.resume_chat(chat.conversation_id, cursor)
            self.assertEqual([message.text for message in resumed.messages()], texts)

    def test_refusals_have_reasons(self) -> None:
        stranger = self.admin.with_token("wrong")
        self.assertRaisesRegex(AntiphonError, "UNAUTHENTICATED", stranger.cluster.get_status)
        self.assertRaisesRegex(AntiphonError, "UNAUTHENTICATED", stranger.log_in, "grace-miller")
        self.assertRaisesRegex(AntiphonError, "AGENT_NOT_FOUND", self.admin.log_in, "unknown")
        self.assertRaisesRegex(AntiphonError, "NOT_FOUND", self.admin.resume_chat, "c1-999999")

    def test_other_services(self) -> None:
        self.assertIn("travel-en", [it.queue for it in self.admin.supervisor.list_queues().queues])
        with self.admin.supervisor.watch_realtime_stats(interval_ms=250) as stream:
            self.assertTrue(next(stream).stats)

    def test_an_agent_declines_an_offer_and_changes_status(self) -> None:
        session = self.admin.log_in("hannah-cole", ready=False)
        chat = self.admin.open_chat(
            account="web-us", customer="jo", queue="travel-en", text="Hi", synthetic=True
        )
        session.set_status(True)
        session.decline(next(event.offer for event in session if event.offer))
        ended = next(event.offer_ended for event in session if event.offer_ended)
        self.assertEqual(ended.outcome, "OUTCOME_DECLINED")
        chat.close()
        session.log_out()

    def test_a_left_message_is_picked_and_ends_with_its_ticket(self) -> None:
        session = self.admin.log_in("hannah-cole", ready=False)
        conversation_id = self.admin.conversation.open(
            account="web-us", customer="al", queue="travel-en", text="Any news?", asynchronous=True
        ).conversation_id
        # A message can be picked once its ticket has routed it.
        read = self.admin.supervisor.get_conversation
        deadline = time.monotonic() + 30
        while read(conversation_id=conversation_id).conversation.unrouted:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.05)
        session.pick(conversation_id)
        session.reply(conversation_id, "Let me check.")
        ticket_id = self.admin.ticket.get_ticket(conversation_id=conversation_id).ticket.ticket_id
        replied = self.admin.ticket.reply_to_ticket(
            ticket_id=ticket_id, text="It has shipped.", status="TICKET_STATUS_RESOLVED"
        )
        self.assertEqual(replied.ticket.status, "TICKET_STATUS_RESOLVED")
        texts = [message.text for message in self.admin.resume_chat(conversation_id).messages()]
        self.assertEqual(texts, ["Any news?", "Let me check.", "It has shipped."])
        session.log_out()


class Record:
    """What both sides of a chat received. The agent echoes each of the customer's messages."""

    def __init__(self) -> None:
        self.customer: list[api.CustomerTranscriptItem] = []
        self.agent: list[str] = []
        self.under_way = threading.Event()
        self.conversation_id = ""
        self.final_urls: list[str] = []

    def customer_text(self, event: api.AgentSessionResponse) -> str | None:
        message = event.item.item.message if event.item else None
        if not message or message.author.kind != "KIND_CUSTOMER":
            return None
        self.agent.append(message.text)
        if len(self.agent) == len(MESSAGES) // 3:
            self.under_way.set()
        return message.text


def blocking_chat(record: Record, killed: threading.Event) -> None:
    def serve() -> None:
        for event in session:
            if event.offer:
                session.accept(event.offer)
            elif text := record.customer_text(event):
                session.reply(chat.conversation_id, text)
                if text == MESSAGES[-1]:
                    return session.close_conversation(chat.conversation_id)

    def send(texts: list[str]) -> None:
        for text in texts:
            if text == MESSAGES[-10]:
                killed.wait()
            chat.send(text)

    # Each client is given only the doomed site, and has to learn the others.
    with ThreadPoolExecutor() as pool, Client(HOME) as client, Client(HOME, TOKEN) as desk:
        session = desk.log_in("daniel-kim")
        chat = client.as_visitor("web-us").open_chat(language="en", topics=["movies"], text="0")
        record.conversation_id = chat.conversation_id
        for future in pool.submit(serve), pool.submit(send, MESSAGES[1:]):
            future.result()
        record.customer = [event.item for event in chat if event.item]
        record.final_urls = [client.url, desk.url]


async def asyncio_chat(record: Record, killed: threading.Event) -> None:
    async def serve() -> None:
        async for event in session:
            if event.offer:
                await session.accept(event.offer)
            elif text := record.customer_text(event):
                await session.reply(chat.conversation_id, text)
                if text == MESSAGES[-1]:
                    return await session.close_conversation(chat.conversation_id)

    async def send(texts: list[str]) -> None:
        for text in texts:
            if text == MESSAGES[-10]:
                await asyncio.to_thread(killed.wait)
            await chat.send(text)

    async with AsyncClient(HOME) as client, AsyncClient(HOME, TOKEN) as desk:
        session = await desk.log_in("kevin-zhou")
        visitor = await client.as_visitor("web-us")
        chat = await visitor.open_chat(language="en", topics=["flights"], text="0")
        record.conversation_id = chat.conversation_id
        await asyncio.gather(serve(), send(MESSAGES[1:]))
        record.customer = [event.item async for event in chat if event.item]
        record.final_urls = [client.url, desk.url]


class KilledSite(Case):
    def test_chats_and_the_inbox_lose_and_duplicate_nothing(self) -> None:
        admin = self.enterContext(Client(OTHER, TOKEN))
        ticket_ids = [create_ticket(admin, "Price list, before the start")]
        inbox = self.start_example("inbox.py", HOME, ANTIPHON_TOKEN=self.inbox_key("example"))
        assert inbox.stdout
        self.assertEqual(inbox.stdout.readline().split(), ["answered", ticket_ids[-1]])
        ticket_ids.append(create_ticket(admin, "Price list, from the stream"))
        self.assertEqual(inbox.stdout.readline().split(), ["answered", ticket_ids[-1]])

        records, killed = {"blocking": Record(), "asyncio": Record()}, threading.Event()
        with ThreadPoolExecutor() as pool:
            first = pool.submit(blocking_chat, records["blocking"], killed)
            second = pool.submit(asyncio.run, asyncio_chat(records["asyncio"], killed))
            were_under_way = all(record.under_way.wait(60) for record in records.values())
            os.kill(int(os.environ["HOME_PID"]), signal.SIGKILL)
            killed.set()
            ticket_ids.append(create_ticket(admin, "Price list, during the failover"))
            first.result()
            second.result()
        self.assertTrue(were_under_way)
        self.assertEqual(inbox.stdout.readline().split(), ["answered", ticket_ids[-1]])
        for ticket_id in ticket_ids:
            expected = [("Here is our price list.", True, [b"Extra bag: 30 EUR"])]
            self.assertEqual(comments(admin, ticket_id), expected)
        for name, record in records.items():
            with self.subTest(name):
                stored = admin.conversation.get_transcript(conversation_id=record.conversation_id)
                self.assertEqual(record.customer, stored.items)
                messages = [item.message for item in stored.items if item.message]
                for kind in "KIND_CUSTOMER", "KIND_AGENT":
                    texts = [it.text for it in messages if it.author.kind == kind]
                    self.assertEqual(texts, MESSAGES)
                self.assertEqual(record.agent, MESSAGES)
                self.assertNotIn(HOME, record.final_urls)


if __name__ == "__main__":
    unittest.main(defaultTest=["Inbox", "Basics", "KilledSite"])
