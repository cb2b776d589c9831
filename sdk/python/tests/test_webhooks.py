"""Webhook verification, against the signatures of the `standardwebhooks` library."""

import json
import unittest
from datetime import UTC, datetime, timedelta

from standardwebhooks.webhooks import Webhook

from antiphon import webhooks

SECRET, OTHER_SECRET = "whsec_" + "A" * 32, "whsec_" + "B" * 32
BODY = json.dumps({"id": "e", "source": "s", "type": "a.b", "time": "2026-12-19T08:30:05.000Z"})


def sign(secret: str = SECRET, age: int = 0) -> dict[str, str]:
    time = datetime.now(UTC) - timedelta(seconds=age)
    return {
        "Webhook-Id": "e",
        "Webhook-Timestamp": str(int(time.timestamp())),
        "Webhook-Signature": "v1,other " + Webhook(secret).sign("e", time, BODY),
    }


class Verification(unittest.TestCase):
    def test_an_authentic_delivery_is_parsed(self) -> None:
        event = webhooks.verify(SECRET, BODY.encode(), sign())
        self.assertEqual((event.type, event.time.year), ("a.b", 2026))

    def test_other_requests_are_refused(self) -> None:
        cases = {
            "changed body": (BODY + " ", sign()),
            "changed ID": (BODY, sign() | {"Webhook-Id": "f"}),
            "other secret": (BODY, sign(OTHER_SECRET)),
            "old": (BODY, sign(age=400)),
            "from the future": (BODY, sign(age=-400)),
            "no headers": (BODY, {}),
            "malformed timestamp": (BODY, sign() | {"Webhook-Timestamp": "now"}),
            "malformed signature": (BODY, sign() | {"Webhook-Signature": "é"}),
        }
        for name, (body, headers) in cases.items():
            with self.subTest(name), self.assertRaises(webhooks.VerificationError):
                webhooks.verify(SECRET, body.encode(), headers)
