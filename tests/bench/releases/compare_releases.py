"""Compares the CPU time of two builds of the node and the Rust client. It starts all nodes on loopback."""

import argparse
import random
import resource
import statistics
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

CONFIGURATION = """
resources: { limits: { memory: 1Gi } }
groups: [{ name: users, loader: Caller, nearCache: Leased }]
"""
PORTS = {"data": 18080, "cluster": 18081, "admin": 18082, "redis": 18083}
START_SECONDS = 60
# New nodes delay Removes, and clients renew their leases after their last read, for less than this.
SETTLE_SECONDS = 5
# The period of pings and heartbeats.
IDLE_SECONDS = 2

Process = subprocess.Popen[str]


@dataclass(frozen=True)
class Case:
    name: str
    kind: str
    nodes: int
    callers: int
    operations: int
    """Per round: calls, or the seconds of all idle clients."""


CASES = [
    Case("Hit over HTTP", "http", 1, 32, 8_000),
    Case("Hit over the Redis protocol", "redis", 1, 32, 8_000),
    Case("Get, 1 caller", "get", 3, 1, 2_000),
    Case("Get, 64 callers", "get", 3, 64, 32_000),
    Case("Get with a getter, 64 callers", "get-or-load", 3, 64, 32_000),
    Case("Local hit", "local", 3, 1, 200_000),
    Case("Remove, 1 caller", "remove", 3, 1, 500),
    Case("Remove, 32 callers", "remove", 3, 32, 1_600),
    Case("One second of one of 2,000 idle clients", "idle", 3, 2_000, 2_000 * IDLE_SECONDS),
]


@dataclass(frozen=True)
class System:
    processes: dict[str, list[Process]]
    run_round: Callable[[], object]


@contextmanager
def running(*command: object) -> Iterator[Process]:
    with subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_until_ready(ip: str) -> None:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError), urllib.request.urlopen(f"http://{ip}:{PORTS['admin']}/readyz", timeout=START_SECONDS):
            return
        time.sleep(0.05)
    raise TimeoutError(f"the node at {ip} did not become ready")


def start_nodes(stack: ExitStack, build: Path, count: int) -> dict[str, Process]:
    file = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "cache.yaml"
    file.write_text(CONFIGURATION)
    subnet = f"127.{random.randint(1, 250)}.{random.randint(0, 250)}"
    ips = {f"cache-{number}": f"{subnet}.{number + 1}" for number in range(count)}
    members = ",".join(f"{name}={ip}:{PORTS['cluster']}" for name, ip in ips.items())
    nodes = {}
    for name, ip in ips.items():
        flags = [f"--{purpose}-address={ip}:{port}" for purpose, port in PORTS.items()]
        flags += [f"--name={name}", f"--members={members}", f"--config={file}", "--log=error"]
        nodes[ip] = stack.enter_context(running(build / "groupcache-node", *flags))
    for ip in nodes:
        wait_until_ready(ip)
    return nodes


def wait_for_line(client: Process) -> None:
    if client.stdout is None or not client.stdout.readline():
        raise RuntimeError("the client has exited")


def call(client: Process, calls: int) -> None:
    print(calls, file=client.stdin, flush=True)
    wait_for_line(client)


def load_generator(case: Case, ip: str) -> list[str] | None:
    counts = ["-n", str(case.operations), "-c", str(case.callers)]
    if case.kind == "http":
        urls = [f"http://{ip}:{PORTS['data']}/v1/groups/users/keys/user-{number:012}" for number in range(250)]
        return ["h2load", "--h1", *counts, *urls]
    if case.kind == "redis":
        server = ["-h", ip, "-p", str(PORTS["redis"])]
        return ["redis-benchmark", *server, *counts, "-r", "3000", "GET", "users:user-__rand_int__"]
    return None


def start_clients(stack: ExitStack, build: Path, case: Case, nodes: dict[str, Process]) -> System:
    generator = load_generator(case, next(iter(nodes)))
    address = ",".join(f"{ip}:{PORTS['data']}" for ip in nodes)
    # Every workload starts by loading the keys.
    kind = "get" if generator else case.kind
    client = stack.enter_context(running(build / "examples/workload", address, kind, case.callers))
    wait_for_line(client)
    processes = {} if kind == "local" else {"Nodes": list(nodes.values())}
    if generator:
        return System(processes, lambda: subprocess.run(generator, check=True, capture_output=True))
    processes["Client"] = [client]
    if kind == "idle":
        time.sleep(SETTLE_SECONDS)
        return System(processes, lambda: time.sleep(IDLE_SECONDS))
    return System(processes, lambda: call(client, case.operations))


def cpu_microseconds(processes: list[Process]) -> float:
    threads = [file for process in processes for file in Path(f"/proc/{process.pid}/task").glob("*/schedstat")]
    return sum(int(file.read_text().split()[0]) for file in threads) / 1000


def measure(system: System, operations: int) -> dict[str, float]:
    before = {side: cpu_microseconds(processes) for side, processes in system.processes.items()}
    system.run_round()
    return {side: (cpu_microseconds(system.processes[side]) - start) / operations for side, start in before.items()}


def compare(case: Case, builds: list[Path], count: int) -> None:
    with ExitStack() as stack:
        clusters = [(build, start_nodes(stack, build, case.nodes)) for build in builds]
        time.sleep(SETTLE_SECONDS)
        systems = [start_clients(stack, build, case, nodes) for build, nodes in clusters]
        for system in systems:
            system.run_round()
        rounds = [[measure(system, case.operations) for system in systems] for _ in range(count)]
    for side in systems[0].processes:
        baseline = statistics.median(old[side] for old, _ in rounds)
        candidate = statistics.median(new[side] for _, new in rounds)
        low, middle, high = statistics.quantiles(new[side] / old[side] for old, new in rounds)
        ratio = f"{middle:.2f} ({low:.2f} to {high:.2f})"
        print(f"| {case.name} | {side} | {baseline:.3g} µs | {candidate:.3g} µs | {ratio} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baseline", type=Path, help="a directory with groupcache-node and examples/workload")
    parser.add_argument("candidate", type=Path, help="the same for the other build")
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--only", nargs="+", choices=sorted({case.kind for case in CASES}))
    options = parser.parse_args()
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    print("| Operation | CPU of | Baseline | Candidate | Ratio (quartiles) |\n|---|---|---:|---:|---|")
    for case in CASES:
        if options.only is None or case.kind in options.only:
            compare(case, [options.baseline, options.candidate], options.rounds)


if __name__ == "__main__":
    main()
