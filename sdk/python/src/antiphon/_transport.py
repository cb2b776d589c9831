"""Single requests in the Connect protocol with JSON bodies. Retries are in `_connection`."""

import asyncio
import json
import ssl
import struct
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager

import httpx

from ._errors import AntiphonError
from ._model import Json

# The flags and the length that precede each message of a stream.
ENVELOPE = struct.Struct(">BI")
END_STREAM = 2
# Enough for a TCP handshake with another continent that loses a packet.
CONNECT_TIMEOUT = 2.0
# A node allows two minutes for a file, after waiting up to ten seconds for its turn.
TRANSFER_TIMEOUT = 130.0
SESSION_HEADER = "antiphon-session"


class SessionToken:
    """What a client has written and read: an era, and a position for each Raft group."""

    def __init__(self) -> None:
        self._era = ""
        self._positions: dict[str, int] = {}

    def merge(self, header: str) -> None:
        """Adds a response's token, such as `0;0=57;1=1203`. One of another era replaces this."""
        era, *parts = header.split(";")
        if era != self._era:
            self._era, self._positions = era, {}
        for part in parts:
            group, position = part.split("=")
            self._positions[group] = max(int(position), self._positions.get(group, 0))

    @property
    def header(self) -> str:
        """The token to send, which is empty before the first response."""
        parts = (f"{group}={position}" for group, position in self._positions.items())
        return ";".join([self._era, *parts])


class Transport:
    def __init__(self, ca_file: str | None, local_reads: bool) -> None:
        self._local_reads = local_reads
        self._session = SessionToken()
        self._http = httpx.AsyncClient(
            verify=ssl.create_default_context(cafile=ca_file),
            timeout=httpx.Timeout(None, connect=CONNECT_TIMEOUT),
            # Each stream occupies a connection, so a limit would let streams block calls.
            limits=httpx.Limits(max_connections=None, max_keepalive_connections=20),
        )

    async def close(self) -> None:
        await self._http.aclose()

    async def unary(self, url: str, path: str, token: str, request: Json, timeout: float) -> Json:
        headers = _headers("application/json", token)
        headers["connect-timeout-ms"] = str(round(timeout * 1000))
        if session := self._session.header:
            headers[SESSION_HEADER] = session
        body = json.dumps(request)
        with _network_errors(url):
            async with asyncio.timeout(timeout):
                response = await self._http.post(f"{url}/{path}", headers=headers, content=body)
            if self._local_reads and SESSION_HEADER in response.headers:
                self._session.merge(response.headers[SESSION_HEADER])
            _check_status(response)
            result: Json = response.json()
            return result

    async def transfer(self, url: str, path: str, content: bytes | None) -> bytes:
        """Uploads `content` to a signed path, or downloads from it. Returns the response's body."""
        method = "GET" if content is None else "PUT"
        with _network_errors(url):
            async with asyncio.timeout(TRANSFER_TIMEOUT):
                response = await self._http.request(method, url + path, content=content)
            _check_status(response)
            return response.content

    async def stream(
        self, url: str, path: str, token: str, request: Json, on: Callable[[Json], Awaitable[bool]]
    ) -> None:
        """Sends one request, and passes each response to `on` until it returns false."""
        headers = _headers("application/connect+json", token)
        body = json.dumps(request).encode()
        body = ENVELOPE.pack(0, len(body)) + body
        with _network_errors(url):
            async with self._http.stream(
                "POST", f"{url}/{path}", headers=headers, content=body
            ) as response:
                if not response.is_success:
                    await response.aread()
                    _check_status(response)
                buffer = bytearray()
                async for chunk in response.aiter_bytes():
                    buffer += chunk
                    for flags, message in _take_messages(buffer):
                        if flags & END_STREAM:
                            if "error" in message:
                                raise _node_error(message["error"], response)
                        elif not await on(message):
                            return
        raise AntiphonError("NETWORK", f"{url} closed the stream")


def parse_error(body: Json) -> AntiphonError:
    """Converts a Connect error, a `Refusal` or a `StreamEnded`."""
    code = body.get("code", "internal")
    is_transient = code in ("unavailable", "deadline_exceeded", "canceled")
    return AntiphonError(
        body.get("reason") or ("NETWORK" if is_transient else code.upper()),
        body.get("message", "the server ended the stream"),
        body.get("metadata"),
        int(body.get("retryAfterMs", 0)) / 1000,
        body.get("customerText", ""),
    )


def _take_messages(buffer: bytearray) -> Iterator[tuple[int, Json]]:
    """Removes the complete messages from the buffer, and yields them with their flags."""
    while len(buffer) >= ENVELOPE.size:
        flags, length = ENVELOPE.unpack_from(buffer)
        end = ENVELOPE.size + length
        if len(buffer) < end:
            return
        message = json.loads(buffer[ENVELOPE.size : end])
        del buffer[:end]
        yield flags, message


def _headers(content_type: str, token: str) -> dict[str, str]:
    authorization = {"authorization": f"Bearer {token.strip()}"} if token else {}
    return {"content-type": content_type, **authorization}


def _node_error(body: Json, response: httpx.Response) -> AntiphonError:
    error = parse_error(body)
    error.call_id = response.headers.get("x-request-id", "")
    return error


def _check_status(response: httpx.Response) -> None:
    if response.is_success:
        return
    if response.headers.get("content-type", "").startswith("application/json"):
        body = response.json()
        if isinstance(body, dict) and isinstance(body.get("code"), str):
            raise _node_error(body, response)
    if response.status_code == httpx.codes.REQUEST_ENTITY_TOO_LARGE:
        message = "the request is too large for a proxy in front of the cluster (HTTP 413)"
        raise AntiphonError(
            "MESSAGE_TOO_LARGE", f"{message}; raise the proxy's limit", {"cause": "proxyLimit"}
        )
    # The response is not from a node. A proxy reports a node that is down with a 5xx status.
    reason = "NETWORK" if response.is_server_error else "HTTP_ERROR"
    # The path of a file is a credential, so the message names only the host.
    host = response.url.netloc.decode()
    raise AntiphonError(reason, f"{host} returned HTTP {response.status_code}")


@contextmanager
def _network_errors(url: str) -> Iterator[None]:
    try:
        yield
    except (httpx.RequestError, OSError, json.JSONDecodeError) as cause:
        detail = str(cause) or type(cause).__name__
        error = AntiphonError("NETWORK", f"no valid response from {url} ({detail})")
        error.outcome_unknown = not isinstance(cause, httpx.ConnectError | httpx.ConnectTimeout)
        raise error from cause
