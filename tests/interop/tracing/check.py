"""Plays a customer, an agent and the operator who follows their messages. `run.sh` starts the servers."""

import asyncio
import hashlib
import json
import os
import smtplib
import sys
import time
import uuid
from fnmatch import fnmatchcase
from pathlib import Path

import httpx
from antiphon import AntiphonError, AsyncClient
from relay import Relay

PORT, WORK, TOKEN = int(sys.argv[1]), Path(sys.argv[2]), os.environ["ANTIPHON_TOKEN"]
# The accounts and the agent are at iad. The others reach them through fra and sha.
FRA, SHA = f"http://127.0.0.1:{PORT}", f"http://127.0.0.1:{PORT + 3}"
JAEGER, MAIL_PORT = f"http://127.0.0.1:{PORT + 13}/api", PORT + 90
CANARY = "kanarie"
MESSAGE_ID = f"1.{CANARY}@x.test"
MAIL = f"From: ann@x.test\r\nTo: help@x.test\r\nSubject: {CANARY}\r\nMessage-ID: <{MESSAGE_ID}>\r\n\r\n{CANARY}\r\n"


async def until(description, find):
    deadline = time.monotonic() + 60
    while not (found := find()):
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        await asyncio.sleep(0.5)
    return found


def call(method, **request):
    headers = {"authorization": f"Bearer {TOKEN}"}
    response = httpx.post(f"{FRA}/antiphon.{method}", json=request, headers=headers, timeout=30)
    assert response.is_success, response.text
    return response.json()


def logs():
    return "".join((WORK / f"{site}.log").read_text() for site in ("fra", "sha", "iad"))


async def log_line(other_than=None, **wanted):
    def find():
        lines = (json.loads(line) for line in logs().splitlines() if line.startswith("{") and line.endswith("}"))
        return next((line for line in lines if line != other_than and wanted.items() <= line["fields"].items()), None)

    line = await until(f"a line with {wanted}", find)
    print(json.dumps(line["fields"]))
    return line


def paths(trace):
    """Returns each span's ancestors and itself as pairs of a name and a node, or nothing if a parent is missing."""
    spans = {span["spanID"]: span for span in trace["spans"]}

    def path_to(span):
        above = [step for parent in span["references"] for step in path_to(spans[parent["spanID"]])]
        return [*above, (span["operationName"], trace["processes"][span["processID"]]["serviceName"])]

    try:
        return [path_to(span) for span in trace["spans"]]
    except KeyError:
        return []


async def assert_traced(names, trace_id=None):
    """Waits for a connected trace in which these spans descend from each other, and end on another node."""

    def traces():
        if trace_id:
            return httpx.get(f"{JAEGER}/traces/{trace_id}").json()["data"] or []
        nodes = httpx.get(f"{JAEGER}/services").json()["data"] or []
        searches = [{"service": node, "operation": names[0]} for node in nodes]
        return [trace for search in searches for trace in httpx.get(f"{JAEGER}/traces", params=search).json()["data"]]

    def is_wanted(path):
        steps = iter(name for name, _ in path)
        return all(any(fnmatchcase(step, name) for step in steps) for name in names) and path[0][1] != path[-1][1]

    def all_paths():
        return [path for trace in traces() for path in paths(trace)]

    try:
        path = await until(names, lambda: next(filter(is_wanted, all_paths()), None))
    except AssertionError:
        print("Jaeger has:", *all_paths(), sep="\n")
        raise
    print(" > ".join(f"{name} [{node}]" for name, node in path))


def trace_of(line):
    """Returns the innermost trace. The timer that sends a reply can be in another."""
    return next(span["trace_id"] for span in reversed(line["spans"]) if "trace_id" in span)


async def accept_offer(session):
    async with asyncio.timeout(30):
        async for event in session:
            if event.offer:
                return await session.accept(event.offer)


async def follow_chat(customers, session):
    visitor = await customers.as_visitor("web-us")
    chat = await visitor.open_chat(display_name=CANARY, text=f"Can I change my flight, {CANARY}?")
    conversation_id = await accept_offer(session)
    await session.reply(conversation_id, f"Hello, {CANARY}")
    await anext(message async for message in chat.messages() if message.text.startswith("Hello"))
    await chat.send(f"Thanks, {CANARY}")
    for method in ("AgentService/Reply", "ConversationService/Send"):
        await assert_traced([f"/antiphon.api.v1.{method}", "push item", "deliver"])


async def follow_mail(session):
    options = {"address": "help@x.test", "password": "secret", "ca_file": str(WORK / "mail" / "ca.pem")}
    options |= {"imap_host": "127.0.0.1", "imap_port": str(MAIL_PORT + 1)}
    options |= {"smtp_host": "127.0.0.1", "smtp_port": str(MAIL_PORT + 3)}
    settings = {"adapter": "email", "options": options, "allowPrivateHost": True}
    call("channels.v1.ChannelService/SetChannel", requestId=str(uuid.uuid4()), account="mail-us", settings=settings)
    with smtplib.SMTP("127.0.0.1", MAIL_PORT + 3, local_hostname="client.test") as smtp:
        smtp.sendmail("ann@x.test", "help@x.test", MAIL)
    await accept_offer(session)
    arrived = await log_line(message_id_hash=hashlib.sha256(MESSAGE_ID.encode()).hexdigest()[:16], outcome="accepted")
    joined = await log_line(message="conversation has a ticket", conversation=arrived["fields"]["conversation"])
    # The workers' writes for one conversation can share a log entry, which keeps the span of only one of them.
    to_ticket = ["receive message", "handle Open", "worker *", "timer ticket_wake", "commit"]
    await assert_traced([*to_ticket, "handle RouteConversation", "push offer", "deliver"], trace_of(arrived))
    return joined["fields"]["ticket"]


async def follow_reply(ticket_id):
    acknowledgment = await log_line(message="outbound message", ticket=ticket_id, outcome="sent")
    seen = call("tickets.v1.TicketService/GetTicket", ticketId=ticket_id)["ticket"]["lastSequence"]
    method = "tickets.v1.TicketService/ReplyToTicket"
    call(method, requestId=str(uuid.uuid4()), ticketId=ticket_id, text=CANARY, seenSequence=seen)
    sent = await log_line(other_than=acknowledgment, message="outbound message", ticket=ticket_id, outcome="sent")
    await assert_traced([f"/antiphon.{method}", "commit", "process channel_queued", "provider send"], trace_of(sent))


async def find_refused_call(client):
    try:
        await client.with_token("wrong").log_in("grace-miller")
    except AntiphonError as error:
        await log_line(call_id=error.call_id, reason="UNAUTHENTICATED")
    else:
        sys.exit("a wrong token was accepted")


async def main():
    relay = Relay(PORT + 10, PORT + 11, PORT + 14)
    async with AsyncClient(FRA, TOKEN) as customers, AsyncClient(SHA, TOKEN) as agents:
        session = await agents.log_in("grace-miller")
        await follow_chat(customers, session)
        await follow_reply(await follow_mail(session))
        await find_refused_call(agents)
    relay.server.stop(grace=5).wait()
    assert not relay.rejections, relay.rejections
    recorded = logs().encode() + b"".join(relay.exports)
    for secret in (CANARY, "ann@x.test", TOKEN):
        assert secret.encode() not in recorded, f"the logs or the spans contain {secret}"
    print(f"the Collector accepted {len(relay.exports)} exports")


asyncio.run(main())
