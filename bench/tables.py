"""Results as Markdown tables, and notes on standard error."""

import sys
from collections.abc import Sequence
from statistics import median


def comparison(sides: Sequence[Sequence[float]], digits: int) -> tuple[str, str]:
    """Two cells: the median of each side, and the median of the pairs' ratios with their range."""
    ratios = [ours / other for ours, other in zip(*sides, strict=True)]
    medians = "; ".join(f"{median(side):,.{digits}f}" for side in sides)
    return medians, f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def print_head(*titles: str) -> None:
    print()
    print_row(*titles)
    print("|---" * len(titles) + "|")


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |")


def note(text: str) -> None:
    print(text, file=sys.stderr)
