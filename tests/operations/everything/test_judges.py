"""Each judge passes a correct history, and fails one with a planted fault."""

import os
import unittest
from contextlib import ExitStack

from judges import Delivery, Period, judge_deliveries, judge_exact, judge_flat, judge_prefix, judge_signals
from resources import NOISE, Reading, amounts, read, slabs_mib
from signals import concerns, find_signals

IDLE = Reading(anonymous_mib=26, descriptors=100, tiered_cache_mib=0, connections=20)
BUSY = Reading(anonymous_mib=38, descriptors=150, tiered_cache_mib=4, connections=70)


def growing(history: list[dict[str, Reading]]) -> set[tuple[str, str]]:
    """The holders and units of the amounts that are not flat."""
    samples = [amounts(readings) for readings in history]
    return {(name, unit) for name, unit in samples[0]
            if judge_flat(name, [sample[name, unit] for sample in samples], NOISE[unit])}


class Results(unittest.TestCase):
    def test_a_loss_and_a_duplicate_do_not_cancel_out(self) -> None:
        self.assertEqual(judge_exact("rows", [3, 1, 2], [1, 2, 3]), [])
        self.assertEqual(judge_exact("rows", [1, 1, 3], [1, 2, 3]),
                         ["rows: 1 missing, such as [2]", "rows: 1 extra, such as [1]"])

    def test_a_restore_has_a_recent_prefix_of_whole_transactions(self) -> None:
        def judge(found: str) -> list[str]:
            return judge_prefix("legs", found, ["aA", "bB", "cC", "dD"], count_min=2)

        self.assertEqual(judge("abAB") + judge("abcABC"), [])
        for fault, found in {"old": "aA", "torn": "abcAB", "gap": "abdABD", "aborted": "abxABX"}.items():
            self.assertTrue(judge(found), fault)

    def test_a_job_repeats_only_until_it_is_confirmed(self) -> None:
        self.assertEqual(judge_deliveries([Delivery(1, "a", False), Delivery(1, "a", True)]), [])
        self.assertTrue(judge_deliveries([Delivery(1, "a", True), Delivery(1, "a", True)]))

    def test_jobs_with_one_key_keep_their_order(self) -> None:
        self.assertEqual(judge_deliveries([Delivery(2, "b", True), Delivery(1, "a", True)]), [])
        self.assertTrue(judge_deliveries([Delivery(2, "a", True), Delivery(1, "a", True)]))


class Resources(unittest.TestCase):
    def test_warming_up_and_peaks_are_flat(self) -> None:
        self.assertEqual(judge_flat("MiB", [10, 20, 40, 60, 62, 61, 200, 61, 60, 63, 62, 200], noise=8), [])

    def test_a_leak_is_found_among_peaks(self) -> None:
        samples = [60 + index / 5 + (100 if index % 7 == 0 else 0) for index in range(360)]
        self.assertTrue(judge_flat("MiB", samples, noise=8))

    def test_real_leaks_of_this_process_are_found(self) -> None:
        history = []
        with ExitStack() as leaked:
            for _ in range(80):
                leaked.enter_context(open("/dev/zero", "rb", buffering=1 << 20)).peek()
                history.append({"self": read(os.getpid(), metrics="")})
        self.assertEqual(growing(history), {("self", "MiB"), ("self", "descriptors")})

    def test_the_cache_and_the_connections_come_from_the_metrics(self) -> None:
        metrics = ("# TYPE highwater_connections gauge\n"
                   "highwater_connections 40\n"
                   "highwater_tiered_cache_bytes 3145728\n")
        reading = read(os.getpid(), metrics)
        self.assertEqual((reading.tiered_cache_mib, reading.connections), (3, 40))

    def test_clients_and_cached_records_may_move_to_another_broker(self) -> None:
        self.assertEqual(growing(4 * [{"a": IDLE, "b": BUSY}] + 4 * [{"a": BUSY, "b": IDLE}]), set())

    def test_moved_work_hides_no_leak(self) -> None:
        leaks = {
            ("a", "MiB"): BUSY._replace(anonymous_mib=44, tiered_cache_mib=18),
            ("a", "descriptors"): BUSY._replace(descriptors=180),
            ("all brokers", "connections"): BUSY._replace(descriptors=180, connections=100),
        }
        for leak, reading in leaks.items():
            self.assertEqual(growing(4 * [{"a": IDLE, "b": BUSY}] + 4 * [{"a": reading, "b": IDLE}]), {leak})

    def test_neither_a_stack_nor_the_heap_counts_as_a_slab(self) -> None:
        def mapping(size_kib: int, resident_kib: int, flag: str) -> str:
            return f"Size: {size_kib} kB\nRss: {resident_kib} kB\nAnonymous: {resident_kib} kB\nVmFlags: rd {flag} \n"

        slabs = mapping(2048, 2048, "hg") + mapping(2048, 512, "hg")
        self.assertEqual(slabs_mib(mapping(2048, 64, "nh") + slabs + mapping(1 << 20, 20_000, "hg")), 2.5)

    def test_too_few_samples_prove_nothing(self) -> None:
        self.assertTrue(judge_flat("MiB", [60, 60], noise=8))


class Stalls(unittest.TestCase):
    def test_short_waits_need_no_signal_even_if_they_overlap(self) -> None:
        self.assertEqual(judge_signals("jobs", [Period(0, 25), Period(20, 45)], []), [])

    def test_a_stall_needs_a_signal_for_as_long_as_it_lasts(self) -> None:
        waits = [Period(100, 200)]
        self.assertEqual(judge_signals("jobs", waits, range(115, 200, 5)), [])
        for fault, times in {"silent": [], "outside": [90, 210], "brief": [110], "late": [160, 180]}.items():
            self.assertTrue(judge_signals("jobs", waits, times), fault)

    def test_only_a_raised_series_of_the_same_flow_is_a_signal(self) -> None:
        metrics = ('highwater_group_lag_seconds{group="connect-shop-ledger",topic="shop-ledger"} 45\n'
                   'highwater_group_lag_seconds{group="bank-audit",topic="bank-transfers"} 2\n'
                   'highwater_connect_task_state{connector="shop-capture",task="0",state="running"} 1\n'
                   'highwater_connect_task_state{connector="shop-capture",task="0",state="failed"} 0\n'
                   "kafka_controller_kafkacontroller_fencedbrokercount 2\n")
        (series,) = find_signals(metrics)
        self.assertTrue(concerns(series, "ledger"))
        self.assertFalse(concerns(series, "replica"))
