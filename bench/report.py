"""What `bench.py` and `scale.py` have measured, as tables and as plots."""

import math
from html import escape
from pathlib import Path
from statistics import median

DOCS = Path(__file__).parents[1] / "docs"
BEGIN, END = "<!-- written by `bench/run --docs` from here -->\n", "<!-- to here -->\n"
PLOT = "![Highwater relative to Kafka: a dot per pair of runs, a bar to their median](images/benchmarks.svg)\n\n"
WIDTH, ROW, MIDDLE, DOUBLING, DOUBLINGS = 890, 18, 690, 42, 4


def ratios(row):
    return sorted(ours / max(other, 1e-9) for ours, other, *_ in row["pairs"])


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}" if value >= 1 else f"{value:.2g}"


def table(rows):
    lines = [f"| Workload | Metric | Highwater | {rows[0]['other'].capitalize()} | Ratio | Range of ratios | Bound | Kafka, synced |", "|---" * 8 + "|"]
    for before, row in zip([{}] + rows, rows):
        medians = [number(median(side)) for side in zip(*row["pairs"])]
        spread = f"{number(ratios(row)[0])} to {number(ratios(row)[-1])}"
        bound = number(median(row["bounds"])) if row["bounds"] else ""
        case = "" if before.get("case") == row["case"] else row["case"]
        lines.append(f"| {' | '.join([case, row['figure'], *medians[:2], number(median(ratios(row))), spread, bound, ''.join(medians[2:])])} |")
    return "\n".join(lines) + "\n"


def plot(rows):
    """A dot for each pair and a bar to their median, by how many times better Highwater is."""
    height = ROW * (len(rows) + 3)
    shapes = []
    for step in range(-DOUBLINGS, DOUBLINGS + 1):
        x = MIDDLE + step * DOUBLING
        shapes.append(f'<path d="M{x} {2.3 * ROW}V{height}" stroke="{"#ddd" if step else "#444"}"/>')
        shapes.append(f'<text x="{x}" y="{2 * ROW}" text-anchor="middle">{2 ** abs(step)}×</text>')
    shapes.append(f'<text x="{MIDDLE - 10}" y="{ROW}" text-anchor="end">{rows[0]["other"].capitalize()} is better</text>')
    shapes.append(f'<text x="{MIDDLE + 10}" y="{ROW}">Highwater is better</text>')
    for place, row in enumerate(rows):
        y, sign = ROW * (place + 3), 1 if row["figure"].endswith("MB/s") else -1
        xs = [round(MIDDLE + DOUBLING * max(-DOUBLINGS, min(DOUBLINGS, sign * math.log2(ratio))), 1) for ratio in ratios(row)]
        colour = "#4a90c2" if median(xs) >= MIDDLE else "#e08a3c"
        label = escape(f"{row['case']}: {row['figure']}")
        shapes.append(f'<text x="{MIDDLE - DOUBLINGS * DOUBLING - 14}" y="{y + 4}" text-anchor="end">{label}</text>')
        shapes.append(f'<path d="M{MIDDLE} {y}H{median(xs)}" stroke="{colour}" stroke-width="11"/>')
        shapes.extend(f'<circle cx="{x}" cy="{y}" r="2"/>' for x in xs)
    return svg(height, shapes)


def plain_table(rows):
    lines = [list(rows[0]), ["---"] * len(rows[0]), *([number(value) for value in row.values()] for row in rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def ticks(most):
    """Round values from 0 to at least `most`, in at most four steps."""
    power = 10 ** math.floor(math.log10(most / 4))
    step = next(factor * power for factor in (1, 2, 2.5, 5, 10) if 4 * factor * power >= most)
    return [count * step for count in range(math.ceil(most / step) + 1)]


def curves(rows):
    """A panel for each column, over the first one. Both axes are linear, so a straight line is a constant cost for each."""
    across, *columns = rows[0]
    xs, shapes = ticks(rows[-1][across]), []
    for place, column in enumerate(columns):
        left, bottom = place % 3 * (WIDTH // 3) + 55, place // 3 * 200 + 155
        ys = ticks(max(row[column] for row in rows) or 1)
        shapes.append(f'<text x="{left}" y="{bottom - 133}" font-weight="bold">{escape(column)}</text>')
        for tick in ys:
            y = round(bottom - 120 * tick / ys[-1])
            shapes.append(f'<path d="M{left - 4} {y}h214" stroke="#ddd"/><text x="{left - 7}" y="{y + 4}" text-anchor="end">{tick:,g}</text>')
        for tick in xs:
            x = round(left + 210 * tick / xs[-1])
            shapes.append(f'<path d="M{x} {bottom}v4" stroke="#444"/><text x="{x}" y="{bottom + 17}" text-anchor="middle">{tick / 1000:g}k</text>')
        shapes.append(f'<path d="M{left} {bottom - 120}V{bottom}h210" fill="none" stroke="#444"/>')
        shapes.append(f'<text x="{left + 105}" y="{bottom + 33}" text-anchor="middle">{across}</text>')
        points = [(left + 210 * row[across] / xs[-1], bottom - 120 * row[column] / ys[-1]) for row in rows]
        shapes.append(f'<polyline points="{" ".join(f"{x:.0f},{y:.0f}" for x, y in points)}" fill="none" stroke="#4a90c2" stroke-width="2"/>')
        shapes.extend(f'<circle cx="{x:.0f}" cy="{y:.0f}" r="2.5"/>' for x, y in points)
    return svg(200 * math.ceil(len(columns) / 3), shapes)


def svg(height, shapes):
    head = f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" font-family="sans-serif" font-size="12">'
    return "\n".join([head, '<rect width="100%" height="100%" fill="white"/>', *shapes, "</svg>\n"])


def limits_table(limits):
    said = {says: "; ".join(f"{figure}: {number(value)}" for figure, value in row.items()) for says, row in limits.items()}
    return "### Hardware limits\n\n| Workload without a broker | Result |\n|---|---|\n" + "".join(f"| {says} | {row} |\n" for says, row in said.items())


def failover_table(lines):
    head = "## Failover\n\n| Client, with default settings | Longest gap between acknowledgements after `kill -9` of the leader |\n|---|---|\n"
    return head + "".join(f"| {line.replace(': ', ' | ')} |\n" for line in lines)


def show(rows, limits, failover, writes_docs):
    tables = "\n".join(filter(None, [table(rows), limits and limits_table(limits), failover and failover_table(failover)]))
    print("\n" + tables, end="")
    if writes_docs:
        page = DOCS / "benchmarks.md"
        before, rest = page.read_text().split(BEGIN)
        old, after = rest.split(END)
        # What this run has not measured stays as it is.
        limits_at, failover_at = old.index("### Hardware limits"), old.index("## Failover")
        sections = [table(rows), limits_table(limits) if limits else old[limits_at:failover_at - 1],
                    failover_table(failover) if failover else old[failover_at:]]
        page.write_text(before + BEGIN + PLOT + "\n".join(sections) + END + after)
        (DOCS / "images/benchmarks.svg").write_text(plot(rows))
