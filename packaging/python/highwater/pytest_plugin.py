"""The fixtures, which pytest finds through the package's entry point."""

from collections.abc import Iterator

import pytest  # type: ignore[import-not-found]

from . import Broker


@pytest.fixture  # type: ignore[untyped-decorator]
def highwater_broker() -> Iterator[Broker]:
    """A new broker for this test: `bootstrap` is its address, and `registry` the URL of its schema registry."""
    with Broker() as broker:
        yield broker


@pytest.fixture(scope="session")  # type: ignore[untyped-decorator]
def highwater_session_broker() -> Iterator[Broker]:
    """Like `highwater_broker`, but all tests share it."""
    with Broker() as broker:
        yield broker
