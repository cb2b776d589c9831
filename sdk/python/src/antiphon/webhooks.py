"""Verification of webhook deliveries, which are signed as Standard Webhooks specifies."""

import base64
import hmac
import json
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

__all__ = ["Event", "VerificationError", "verify"]


class Headers(Protocol):
    """The request headers of any web framework."""

    def items(self) -> Iterable[tuple[str, str]]: ...


class VerificationError(ValueError):
    """A request is not an authentic, recent delivery. Respond with the status 400."""


@dataclass(frozen=True)
class Event:
    """A CloudEvent. It can arrive more than once, so deduplicate by `id`."""

    id: str
    source: str
    type: str
    subject: str
    time: datetime
    principal: str
    data: Mapping[str, str]


def verify(secret: str, body: bytes, headers: Headers, *, tolerance: float = 300) -> Event:
    """Checks the signature of a raw request body, and returns its event.

    `secret` starts with `whsec_`. Raises `VerificationError` if the signature is wrong, or if the
    timestamp differs from the local clock by more than `tolerance` seconds.
    """
    key = base64.b64decode(secret.strip().removeprefix("whsec_"), validate=True)
    if not key:
        raise ValueError("the webhook secret is empty")
    values = {name.lower(): value for name, value in headers.items()}
    try:
        id, timestamp = values["webhook-id"], int(values["webhook-timestamp"])
        signatures = values["webhook-signature"].encode().split()
        content = f"{id}.{timestamp}.".encode() + body
    except (KeyError, ValueError) as cause:
        raise VerificationError(f"a webhook header is missing or malformed: {cause}") from cause
    expected = b"v1," + base64.b64encode(hmac.digest(key, content, "sha256"))
    if not any(hmac.compare_digest(expected, signature) for signature in signatures):
        raise VerificationError("the signature does not match the secret and the raw body")
    if abs(time.time() - timestamp) > tolerance:
        raise VerificationError(f"the timestamp is more than {tolerance:g} seconds off")
    event = json.loads(body)
    return Event(
        id=event["id"],
        source=event["source"],
        type=event["type"],
        subject=event.get("subject", ""),
        time=datetime.fromisoformat(event["time"]),
        principal=event.get("principal", ""),
        data=event.get("data", {}),
    )
