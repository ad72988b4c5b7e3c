"""The client's logger. It has no handler, so Python prints its warnings if the program sets up none."""

import logging

log = logging.getLogger("keelstate")


def printable(text: str) -> str:
    """Escape what a terminal would obey in text from a peer or a file."""
    return "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
