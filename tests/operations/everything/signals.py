"""Which samples of /metrics tell an operator that a flow is stalled.

A process that is down or a replica that is out of sync is no such signal, since the platform should work without it.
"""

import re
from collections.abc import Iterator

LAG_SECONDS = 10
# The value above which a series is a signal.
THRESHOLDS = {
    r"kafka_controller_kafkacontroller_offlinepartitionscount": 0,
    r"kafka_server_replicamanager_underminisrpartitioncount": 0,
    r"highwater_unconfirmed_leaders": 0,
    r"highwater_(group_lag|share_oldest_unfinished|connect_task_lag)_seconds": LAG_SECONDS,
    r"highwater_share_stalled_partitions": 0,
    r'highwater_connect_task_state\{.*state="(?i:failed|paused|unassigned|restarting)"': 0,
    r'highwater_connect_warnings\{.*kind="(stalled_input|missing_permission)"': 0,
    r"highwater_sql_query_(failed|stalled|suspended)": 0,
}
# The groups, connectors and queries that each flow passes through.
STAGES = {
    "transfers": ["bank-audit"],
    "balances": ["BANK_BALANCES", "bank-audit"],
    "ledger": ["shop-capture", "SHOP_LEDGER", "shop-ledger"],
    "totals": ["shop-capture", "SHOP_LEDGER", "SHOP_TOTALS", "shop-totals"],
    "replica": ["shop-capture", "shop-replica"],
    "jobs": ["shop-workers"],
}


def find_signals(metrics: str) -> Iterator[str]:
    """The series, with their labels, that are above their thresholds."""
    for pattern, threshold in THRESHOLDS.items():
        for sample in re.finditer(rf"\n(?P<series>{pattern}.*) (?P<value>\S+)", "\n" + metrics):
            if float(sample["value"]) > threshold:
                yield sample["series"]


def concerns(series: str, flow: str) -> bool:
    """A series that names no group, connector or query concerns every flow."""
    subject = re.search(r'\b(?:group|connector|query)="([^"]*)"', series)
    return subject is None or any(stage in subject[1] for stage in STAGES[flow])
