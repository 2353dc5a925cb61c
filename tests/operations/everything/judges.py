"""The verdicts, as functions of what was observed. Each `judge_*` returns its complaints."""

import itertools
import statistics
from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

# Longer than a failover, and than the timeouts of the clients' sessions and transactions.
STALL_SECONDS = 30
GROWTH_RATIO_MAX = 1.1
SAMPLES_MIN = 8


class Period(NamedTuple):
    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


class Delivery(NamedTuple):
    job: int
    key: Hashable
    # The broker has confirmed that the job is accepted or rejected.
    is_final: bool


def judge_exact(what: str, found: Iterable[Hashable], expected: Iterable[Hashable]) -> list[str]:
    """Both have the same items equally often, in any order."""
    surplus = Counter(found)
    surplus.subtract(expected)
    differences = {"missing": -surplus, "extra": +surplus}
    return [f"{what}: {items.total()} {kind}, such as {list(items)[:5]}"
            for kind, items in differences.items() if items]


def judge_prefix(what: str, found: Sequence[Hashable], transactions: Sequence[Sequence], count_min: int) -> list[str]:
    """What was found is exactly the first transactions, each whole, and at least so many."""
    expected: list[Hashable] = []
    for count, transaction in enumerate(transactions):
        if count >= count_min and len(expected) >= len(found):
            break
        expected += transaction
    return judge_exact(what, found, expected)


def judge_deliveries(deliveries: Sequence[Delivery]) -> list[str]:
    """A job may repeat, but neither after its confirmation nor after a later job with its key."""
    complaints = []
    finished = set()
    latest: dict[Hashable, int] = {}
    for job, key, is_final in deliveries:
        if job in finished:
            complaints.append(f"job {job} was delivered after its confirmed acknowledgement")
        if job < latest.get(key, job):
            complaints.append(f"job {job} was delivered after job {latest[key]} with the same key")

        latest[key] = job
        if is_final:
            finished.add(job)
    return complaints


def judge_flat(what: str, samples: Sequence[float], noise: float) -> list[str]:
    """The median of the last quarter is about that of the second. The first quarter is for warming up."""
    if len(samples) < SAMPLES_MIN:
        return [f"{what}: only {len(samples)} samples"]

    _, second, _, last = quarter_medians(samples)
    if last > second * GROWTH_RATIO_MAX + noise:
        return [f"{what}: grew from {second:.0f} to {last:.0f}"]
    return []


def judge_signals(what: str, waits: Iterable[Period], signal_times: Sequence[float]) -> list[str]:
    """No item waits for STALL_SECONDS without a signal. So a brief signal does not excuse a long stall."""
    silences = []
    for wait in waits:
        if wait.seconds > STALL_SECONDS:
            signalled = sorted(moment for moment in signal_times if wait.start < moment < wait.end)
            silences += itertools.starmap(Period, itertools.pairwise([wait.start, *signalled, wait.end]))
    return [f"{what}: stalled for {silence.seconds:.0f} s without a signal" for silence in stalls(silences)]


def stalls(waits: Iterable[Period]) -> list[Period]:
    """The waits of more than STALL_SECONDS, merged where they overlap."""
    merged: list[Period] = []
    for wait in sorted(wait for wait in waits if wait.seconds > STALL_SECONDS):
        if merged and wait.start < merged[-1].end:
            merged[-1] = Period(merged[-1].start, max(merged[-1].end, wait.end))
        else:
            merged.append(wait)
    return merged


def quarter_medians(samples: Sequence[float]) -> list[float]:
    bounds = [len(samples) * index // 4 for index in range(5)]
    return [statistics.median(samples[start:end]) for start, end in itertools.pairwise(bounds)]
