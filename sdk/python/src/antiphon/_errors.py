"""The error of a failed call, and the rules that say which failures are temporary."""

from collections.abc import Mapping

# After these, the request may have been applied. `NETWORK` means that no node answered.
UNKNOWN_OUTCOME = {"NETWORK", "OUTCOME_UNKNOWN", "SPOOLED"}
# Another site may succeed.
FAILOVER = UNKNOWN_OUTCOME | {"CLUSTER_FORMING", "NODE_DRAINING", "NOT_LEADER", "QUORUM_LOST"}
# The server suggests a delay for these, but a retry would have to wait until staff act.
LASTING = {"QUEUE_CLOSED", "QUEUE_FULL", "QUEUE_PAUSED", "WRAP_UP_TOO_EARLY"}


class AntiphonError(Exception):
    """A call or a stream failed, and the SDK has stopped retrying.

    Attributes:
        reason: A stable code such as `QUEUE_FULL`, or `NETWORK` if no node answered.
        message: A description for developers. Do not branch on it.
        metadata: The values that the message mentions.
        retry_after: The delay in seconds after which a retry can succeed, or 0.
        customer_text: Text to show the customer, such as the message of a closed queue.
        outcome_unknown: Whether the request may have been applied nevertheless.
        request_id: The ID with which the request can be repeated safely.
        call_id: The ID under which the node has logged the call. Empty if no node answered.
        method: The RPC, such as `ConversationService/Send`.
    """

    def __init__(
        self,
        reason: str,
        message: str,
        metadata: Mapping[str, str] | None = None,
        retry_after: float = 0,
        customer_text: str = "",
    ) -> None:
        super().__init__(reason, message)
        self.reason = reason.removeprefix("ERROR_REASON_")
        self.message = message
        self.metadata = dict(metadata or {})
        self.retry_after = retry_after
        self.customer_text = customer_text
        self.outcome_unknown = self.reason in UNKNOWN_OUTCOME
        self.request_id = ""
        self.call_id = ""
        self.method = ""

    def __str__(self) -> str:
        text = f"{self.method or 'the call'} failed with {self.reason}: {self.message}"
        if self.outcome_unknown:
            text += "\nThe request may have been applied."
            if self.request_id:
                text += f" To retry it safely, pass request_id={self.request_id!r}."
        return text


def needs_failover(error: AntiphonError) -> bool:
    is_node_full = error.reason == "RESOURCE_EXHAUSTED" and "node" in error.metadata
    return error.reason in FAILOVER or is_node_full


def is_temporary(error: AntiphonError) -> bool:
    if needs_failover(error) or error.reason == "SLOW_CONSUMER":
        return True
    return error.retry_after > 0 and error.reason not in LASTING
