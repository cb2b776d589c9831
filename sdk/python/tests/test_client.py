"""Retries, failover and stream resume, against scripted nodes."""

import asyncio
import unittest
from typing import Any

from fake_node import DROP, HANG, FakeNode

from antiphon import AntiphonError, AsyncClient, Client, Options
from antiphon._stream import BUFFERED_EVENTS_MAX

WELCOME: dict[str, Any] = {"welcome": {}}
AGENT_WELCOME = {"welcome": {"session": "7", "heartbeatMs": "100"}}
SNAPSHOT_COMPLETE: dict[str, Any] = {"snapshotComplete": {}}


def refusal(reason: str, **fields: Any) -> dict[str, Any]:
    return {"code": "aborted", "reason": reason, "message": "refused", **fields}


def item(sequence: int) -> dict[str, Any]:
    return {"sequence": str(sequence), "message": {"text": str(sequence)}}


def items(*sequences: int) -> list[Any]:
    return [{"item": item(sequence)} for sequence in sequences]


def closed(sequence: int) -> dict[str, Any]:
    return {"item": {"sequence": str(sequence), "change": {"kind": "KIND_CLOSED"}}}


def assigned(id: str, *sequences: int, epoch: int = 1) -> dict[str, Any]:
    summary = {"conversationId": id, "ownerEpoch": str(epoch)}
    return {"conversation": {"conversation": summary, "items": [item(it) for it in sequences]}}


def offer(offer_id: str) -> dict[str, Any]:
    return {"offer": {"offerId": offer_id, "conversation": {"conversationId": "c1-9"}}}


class Case(unittest.TestCase):
    def node(self, **script: list[Any]) -> FakeNode:
        node = FakeNode(**script)
        self.addCleanup(node.stop)
        return node

    def client(self, *nodes: FakeNode, **options: Any) -> Client:
        return self.enterContext(Client([it.url for it in nodes], options=Options(**options)))

    def send_error(self, client: Client) -> AntiphonError:
        with self.assertRaises(AntiphonError) as caught:
            client.conversation.send(text="hi")
        return caught.exception


class Calls(Case):
    def test_a_write_moves_to_the_next_site_with_the_same_request_id(self) -> None:
        for failure in DROP, HANG, 502, refusal("SPOOLED"), refusal("NODE_DRAINING"):
            with self.subTest(failure):
                first, second = self.node(Send=[failure]), self.node(Send=[{"sequence": "4"}])
                client = self.client(first, second, attempt_timeout=1)
                self.assertEqual(client.conversation.send(text="hi").sequence, 4)
                self.assertEqual(first.requests["Send"], second.requests["Send"])
                self.assertEqual(client.url, second.url)

    def test_each_write_has_its_own_request_id_unless_one_is_given(self) -> None:
        node = self.node()
        client = self.client(node)
        for request_id in "", "", "mine":
            client.conversation.send(request_id=request_id)
        first, second, third = (it["requestId"] for it in node.requests["Send"])
        self.assertNotEqual(first, second)
        self.assertEqual(third, "mine")

    def test_a_rate_limit_is_retried_at_the_same_site(self) -> None:
        node = self.node(Send=[refusal("RATE_LIMITED", retryAfterMs=10), {}])
        self.client(node, self.node()).conversation.send()
        self.assertEqual(len(node.requests["Send"]), 2)

    def test_local_reads_send_the_highest_positions_of_the_latest_era(self) -> None:
        tokens = "0;0=5;1=90", "0;0=7;1=80;2=3", "700;1=3"
        node = self.node(GetTicket=[*({"sessionHeader": it} for it in tokens), {}])
        client = self.client(node, local_reads=True)
        for _ in range(5):
            client.ticket.get_ticket()
        sent = [None, "0;0=5;1=90", "0;0=7;1=90;2=3", "700;1=3", "700;1=3"]
        self.assertEqual(node.session_headers["GetTicket"], sent)

    def test_the_session_token_of_a_refusal_moves_to_the_next_site(self) -> None:
        first = self.node(GetTicket=[refusal("NODE_DRAINING", sessionHeader="0;1=9")])
        second = self.node()
        self.client(first, second, local_reads=True).ticket.get_ticket()
        self.assertEqual(second.session_headers["GetTicket"], ["0;1=9"])

    def test_no_session_token_is_sent_by_default(self) -> None:
        node = self.node(GetTicket=[{"sessionHeader": "0;1=9"}])
        client = self.client(node)
        client.ticket.get_ticket()
        client.ticket.get_ticket()
        self.assertEqual(node.session_headers["GetTicket"], [None, None])

    def test_a_closed_queue_is_reported_without_a_retry(self) -> None:
        body = refusal("QUEUE_CLOSED", retryAfterMs=10, customerText="Later", metadata={"a": "b"})
        error = self.send_error(self.client(self.node(Send=[body, {}])))
        self.assertEqual(str(error), "ConversationService/Send failed with QUEUE_CLOSED: refused")
        self.assertEqual((error.customer_text, error.metadata), ("Later", {"a": "b"}))

    def test_a_refusal_does_not_hide_an_earlier_unknown_outcome(self) -> None:
        node = self.node(Send=[DROP, refusal("TOKEN_EXPIRED")])
        error = self.send_error(self.client(node))
        self.assertTrue(error.outcome_unknown)
        self.assertIn(node.requests["Send"][0]["requestId"], str(error))

    def test_retries_end_and_an_unreachable_node_has_applied_nothing(self) -> None:
        node = self.node()
        node.stop()
        error = self.send_error(self.client(node, retry_for=0.2))
        self.assertEqual((error.reason, error.outcome_unknown), ("NETWORK", False))

    def test_a_write_without_a_request_id_is_repeated_only_if_it_was_not_applied(self) -> None:
        node = self.node(TestWebhook=[refusal("NOT_LEADER"), DROP, {}])
        with self.assertRaisesRegex(AntiphonError, "may have been applied"):
            self.client(node).webhook.test_webhook()
        self.assertEqual(len(node.requests["TestWebhook"]), 2)

    def test_advertised_endpoints_are_used_unless_that_is_turned_off(self) -> None:
        other = self.node()
        node = self.node(Open=[{"endpoints": [{"address": other.address}]}], Send=[DROP])
        learning, fixed = self.client(node), self.client(node, learn_endpoints=False, retry_for=0.3)
        learning.conversation.open()
        fixed.conversation.open()
        learning.conversation.send()
        self.assertEqual(self.send_error(fixed).reason, "NETWORK")

    def test_a_stream_moves_to_a_site_that_only_the_first_node_has_named(self) -> None:
        other = self.node(WatchInbox=[[{"streamId": "second"}, HANG]])
        info = {"endpoints": [{"url": other.url}]}
        node = self.node(GetConsoleInfo=[info], WatchInbox=[[{"streamId": "first"}]])
        with self.client(node).inbox.watch_inbox() as stream:
            self.assertEqual([next(stream).stream_id, next(stream).stream_id], ["first", "second"])

    def test_a_closed_client_refuses_calls(self) -> None:
        client = self.client(self.node())
        client.close()
        self.assertRaisesRegex(RuntimeError, "closed", client.conversation.send)


class Chats(Case):
    def test_a_chat_resumes_after_the_last_item(self) -> None:
        ends: list[list[Any]] = [
            [],
            [HANG],
            [{"interrupted": {}}, HANG],
            [{"ended": {"reason": "ERROR_REASON_NODE_DRAINING"}}, HANG],
        ]
        for end in ends:
            with self.subTest(end):
                probe = HANG if end == [HANG] else {}
                stream = [WELCOME, *items(1, 2), *end]
                first = self.node(StreamConversation=[stream], GetConsoleInfo=[{}, probe])
                second = self.node(StreamConversation=[[WELCOME, *items(3), closed(4), HANG]])
                chat = self.client(first, second, attempt_timeout=0.5).resume_chat("c1-1")
                self.assertEqual([it.text for it in chat.messages()], ["1", "2", "3"])
                self.assertEqual(second.requests["StreamConversation"][0]["start"]["cursor"], 2)

    def test_a_quiet_stream_stays_open_and_survives_a_receive_timeout(self) -> None:
        node = self.node(StreamConversation=[[WELCOME, HANG]])
        with self.client(node, attempt_timeout=0.5).resume_chat("c1-1") as chat:
            chat.receive()
            self.assertRaises(TimeoutError, chat.receive, timeout=1.5)
        self.assertIsNone(chat.receive())
        self.assertEqual(len(node.requests["StreamConversation"]), 1)

    def test_a_backlog_beyond_the_buffer_is_delivered(self) -> None:
        count = 2 * BUFFERED_EVENTS_MAX
        node = self.node(StreamConversation=[[WELCOME, *items(*range(1, count)), closed(count)]])
        self.assertEqual(len(list(self.client(node).resume_chat("c1-1"))), count + 1)

    def test_a_permanent_error_is_raised_after_the_items_before_it(self) -> None:
        stream = [WELCOME, *items(1), {"error": refusal("TOKEN_EXPIRED")}]
        messages = self.client(self.node(StreamConversation=[stream])).resume_chat("c").messages()
        self.assertEqual(next(messages).text, "1")
        self.assertRaisesRegex(AntiphonError, "TOKEN_EXPIRED", next, messages)

    def test_a_message_does_not_overtake_a_retry(self) -> None:
        node = self.node(StreamConversation=[[WELCOME, HANG]], Send=[DROP, {}])

        async def send_both() -> None:
            async with AsyncClient(node.url) as client:
                chat = await client.resume_chat("c1-1")
                await asyncio.gather(chat.send("a"), chat.send("b"))
            self.assertEqual(len(asyncio.all_tasks()), 1)

        asyncio.run(send_both())
        self.assertEqual([it["text"] for it in node.requests["Send"]], ["a", "a", "b"])


class Agents(Case):
    def test_a_resumed_session_delivers_only_the_changes(self) -> None:
        before = [assigned("c1-1", 1), assigned("c1-2"), assigned("c2-3"), offer("a"), offer("b")]
        after = [assigned("c1-1", 1, 2, epoch=2), offer("a")]
        partial = {"snapshotComplete": {"missingCells": [2]}}
        streams = [
            [AGENT_WELCOME, *before, SNAPSHOT_COMPLETE],
            [AGENT_WELCOME, *after, partial, SNAPSHOT_COMPLETE, {"error": refusal("INTERNAL")}],
        ]
        node = self.node(AgentSession=streams)
        session, log = self.client(node).log_in("ann"), []
        with self.assertRaises(AntiphonError):
            for event in session:
                if event.item:
                    log.append(f"item {event.item.item.sequence}")
                elif event.offer:
                    log.append(f"offer {event.offer.offer_id}")
                elif event.offer_ended:
                    log.append(f"ended {event.offer_ended.offer_id}")
                elif event.removed:
                    log.append(f"removed {event.removed.conversation_id}")
                elif event.snapshot_complete:
                    log.append("complete")
        expected = ["item 1", "offer a", "offer b", "complete"]
        expected += ["item 2", "removed c1-2", "ended b", "complete", "removed c2-3", "complete"]
        self.assertEqual(log, expected)
        first, second = (it["hello"] for it in node.requests["AgentSession"])
        self.assertEqual((second["session"], second["deviceId"]), (7, first["deviceId"]))
        self.assertNotEqual(first["requestId"], second["requestId"])
        self.assertEqual(session.owner_epoch("c1-1"), 2)
        self.assertRaisesRegex(AntiphonError, "NOT_OWNER", session.reply, "c1-2", "hi")

    def test_a_close_states_the_last_item_that_the_application_has_received(self) -> None:
        node = self.node(AgentSession=[[AGENT_WELCOME, assigned("c1-1", 1, 2), HANG]])
        session = self.client(node).log_in("ann")
        for event in session:
            if event.conversation or event.item:
                session.close_conversation("c1-1")
            if event.item and event.item.item.sequence == 2:
                break
        positions = [it.get("readSequence") for it in node.requests["CloseConversation"]]
        self.assertEqual(positions, [None, 1, 2])

    def test_heartbeats_continue_until_the_session_is_refused(self) -> None:
        heartbeats = [{}, {}, refusal("STALE_SESSION")]
        node = self.node(AgentSession=[[AGENT_WELCOME, HANG]], Heartbeat=heartbeats)
        self.assertRaisesRegex(AntiphonError, "STALE", list, self.client(node).log_in("ann"))
        self.assertEqual(node.requests["Heartbeat"], [{"agent": "ann", "session": 7}] * 3)
