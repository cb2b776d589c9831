"""The JSON mapping of the generated types, and their static types."""

import unittest
from typing import assert_type

from antiphon import AsyncClient, Client, api


class Messages(unittest.TestCase):
    def test_a_response_is_decoded_and_unknown_fields_are_ignored(self) -> None:
        json = {"sequence": str(2**63), "message": {"author": {"displayName": "A"}}, "new": 1}
        message = api.CustomerMessage(author=api.CustomerAuthor(display_name="A"))
        expected = api.CustomerTranscriptItem(sequence=2**63, message=message)
        self.assertEqual(api.CustomerTranscriptItem.from_json(json), expected)

    def test_an_absent_message_is_false_and_an_empty_one_is_true(self) -> None:
        self.assertFalse(api.AgentSummary.from_json({}).next_status)
        self.assertFalse(api.AgentSummary.from_json({}).next_status.ready)
        self.assertTrue(api.AgentSummary.from_json({"nextStatus": {}}).next_status)

    def test_only_fields_with_presence_send_their_default(self) -> None:
        request = api.TransferConversationRequest(note="", to_agent="", to_queue=None)
        self.assertEqual(request.to_json(), {"toAgent": ""})
        self.assertEqual(api.SetStatusRequest(status=api.AgentStatus()).to_json(), {"status": {}})

    def test_secrets_are_not_printed(self) -> None:
        self.assertNotIn("whsec_", repr(api.AddWebhookResponse(secret="whsec_a")))

    def test_an_unknown_field_is_named(self) -> None:
        with self.assertRaisesRegex(TypeError, "SendRequest has no field 'txet'"):
            api.SendRequest(txet="hi")  # type: ignore[call-arg]


async def static_types(client: Client, async_client: AsyncClient) -> None:
    """Is checked by `mypy --strict`, which fails if an ignored error does not occur."""
    assert_type(client.conversation.send(text="hi"), api.SendResponse)
    assert_type(await async_client.conversation.send(text="hi"), api.SendResponse)
    assert_type(client.open_chat(text="hi").send("hi"), api.SendResponse)
    assert_type(next(client.supervisor.watch_realtime_stats()), api.WatchRealtimeStatsResponse)
    client.conversation.send(text=1)  # type: ignore[arg-type]
    client.open_chat(txet="hi")  # type: ignore[call-arg]
    client.log_in("ann").reply("c1-1")  # type: ignore[call-arg]
