"""The tables of docs/measurements.md, from the single rounds of the benchmarks."""

import statistics
from collections.abc import Callable, Iterable

PEERS = {"distcc": "distcc", "gnu-parallel": "GNU parallel"}
WAYS = ("cold", "warm")


def table(head: list[str], rows: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in [head, ["---"] * len(head), *rows])


def spread(values: Iterable[float], digits: int = 2) -> str:
    seen = sorted(values)
    return f"{statistics.median(seen):,.{digits}f} ({seen[0]:,.{digits}f} to {seen[-1]:,.{digits}f})"


def spread_of_means(by_workload: Iterable[list[float]]) -> str:
    """Of each round's geometric mean."""
    return spread(map(statistics.geometric_mean, zip(*by_workload)))


def gains_of(rounds: list[dict], way: str) -> list[float]:
    return [runs[way]["gain"] for runs in rounds]


def gain_row(name: str, rounds: list[dict]) -> list[str]:
    return [f"`{name}`", *(spread(gains_of(rounds, way)) for way in WAYS),
            f"{statistics.median(runs['alone']['bound'] for runs in rounds):.1f}"]


def gains(result: dict) -> str:
    def peer(rounds: list[dict]) -> str:
        return ", ".join(f"{name} {spread(gains_of(rounds, way))}" for way, name in PEERS.items() if way in rounds[0])

    workloads = result["rounds"]
    means = [spread_of_means(gains_of(rounds, way) for rounds in workloads.values()) for way in WAYS]
    return table(["workload", *WAYS, "bound", "another tool, cold"], [
        *([*gain_row(name, rounds), peer(rounds)] for name, rounds in workloads.items()),
        ["geometric mean", *means, "", ""]])


def worst_cases(result: dict) -> str:
    return table(["workload", *WAYS, "bound"], [gain_row(name, rounds) for name, rounds in result["rounds"].items()])


def scaling(result: dict) -> str:
    return "![Gain by nodes](plots/scale.svg)\n\n" + table(["nodes", "files", "gain", "home busy, %"], [
        [str(runs[0]["nodes"]), str(runs[0]["files"]), spread((run["gain"] for run in runs), 1),
         spread((100 * run["home_busy"] for run in runs), 0)] for runs in result["rounds"]])


def pauses(result: dict) -> str:
    def row(size: str) -> list[str]:
        moves = [one["out"] for one in result["moves"][size]["rounds"]]
        return [size, *(spread((move[key] for move in moves), 0) for key in ("pause_seen_ms", "total_ms"))]

    by_hand = spread((one["pause_seen_ms"] for one in result["criu"]["rounds"]), 0)
    return table(["memory, and how fast it changes", "pause, ms", "whole move, ms"], [
        row("8 MB, 20 MB/s"), row("1 GB, 20 MB/s"), ["the same with CRIU by hand", by_hand, by_hand],
        row("256 MB, 1000 MB/s")])


def survivals(result: dict) -> str:
    return table(["workload", "kills", "survived", "wrong results"], [
        [f"`{name}`", *(str(counts[key]) for key in ("kills", "survived", "wrong"))]
        for name, counts in result["workloads"].items()])


def protection_costs(result: dict) -> str:
    def ratios(rounds: list[dict], key: str) -> list[float]:
        return [runs["warm"][key] / runs["unprotected"][key] for runs in rounds]

    workloads, keys = result["rounds"], ("seconds", "home_cpu_s")
    return table(["workload", "time", "home's CPU time"], [
        *([f"`{name}`", *(spread(ratios(rounds, key)) for key in keys)] for name, rounds in workloads.items()),
        ["geometric mean", *(spread_of_means(ratios(rounds, key) for rounds in workloads.values()) for key in keys)]])


# Each with the result that it is made of.
FIGURE_TABLES: dict[str, tuple[str, Callable[[dict], str]]] = {
    "gains": ("workloads", gains),
    "worst-cases": ("workloads-costly", worst_cases),
    "scaling": ("scale", scaling),
    "pauses": ("move", pauses),
    "survivals": ("loss-kills", survivals),
    "protection-costs": ("workloads", protection_costs),
}
