"""Errors for applications, by what they can do about them."""


class ClientError(Exception):
    """All errors of this package."""


class FileError(ClientError):
    """The connection file, a file that it names, or the cursor is unusable. Correct the file."""


class UnavailableError(ClientError):
    """No orderer is of use at the moment. A submission is in no block. Try again."""


class RefusedError(ClientError):
    """The orderers refuse, and will do so again. Correct what the reason names; a submission is in no block."""


class UntrustedError(ClientError):
    """The orderers have another chain than the one that was followed. Check that the cursor is of this channel."""


class ClosedError(ClientError):
    """The client was closed. Create a new one."""

    def __init__(self, message: str = "the client is closed") -> None:
        super().__init__(message)


class UnknownOutcomeError(ClientError):
    """A submission may be in a block, or may still get there. Submitting the same signed transaction again is safe."""

    def __init__(self, tx_id: str, reason: str) -> None:
        super().__init__(
            f"it is not known whether transaction {tx_id} is or will be in a block: {reason}; "
            "submit the same signed transaction again, or look for its id among the transactions"
        )
        self.tx_id = tx_id
