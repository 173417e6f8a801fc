"""Tells a Python of a wide job the cluster's CPUs, where it counts them for processes (see ../start.c).

The caller decides: the user's own code and the listed packages get the cluster's count. Pools of threads, and all
other libraries, get the machine's. Any Python that starts runs this, so it imports nothing that is not loaded yet.
"""

import os
import sys

PACKAGES = ["multiprocessing", "concurrent", "joblib", "loky", "xdist", "mesonbuild"]
OF_THREADS = ["ThreadPool", "ThreadPoolExecutor", "ThreadingBackend"]


def leave_no_trace():
    # type: () -> None
    """Python imports only one sitecustomize, so the installation's own is run from here."""
    here = os.path.dirname(__file__)
    sys.path[:] = [entry for entry in sys.path if entry != here]
    rest = [entry for entry in os.environ.pop("PYTHONPATH", here).split(":") if entry != here]
    if rest:
        os.environ["PYTHONPATH"] = ":".join(rest)
    ours = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        sys.modules[__name__] = ours
        if getattr(error, "name", __name__) != __name__:
            raise


def counts_for_processes():
    # type: () -> bool
    frame = sys._getframe(1)
    while frame.f_back is not None:
        owner, function = frame.f_locals.get("self"), frame.f_code.co_name
        # joblib divides the CPUs by the workers for the threads of each.
        if function == "_prepare_worker_env" or any(kind.__name__ in OF_THREADS for kind in type(owner).__mro__):
            return False
        if "cpu_count" not in function and function != "effective_n_jobs":
            break
        frame = frame.f_back
    path = frame.f_code.co_filename
    is_library = "-packages/" in path or path.startswith((os.path.dirname(os.__file__) + "/", "<frozen"))
    listed = PACKAGES + os.environ.get("DROVER_WIDE_PROGRAMS", "").replace(",", " ").split()
    return not is_library or str(frame.f_globals.get("__name__")).partition(".")[0] in listed


def widen(count, at_home):
    # type: (int, int) -> None
    real_count, real_affinity, really_pin = os.cpu_count, os.sched_getaffinity, os.sched_setaffinity

    def ignore_quota(names):
        # type: (dict[str, object]) -> None
        """loky counts no more CPUs than the quota of its control group allows, which is home's."""
        real_quota = names.get("_cpu_count_cgroup")

        def cpu_count_of_quota(*known):
            # type: (int) -> object
            return count if counts_for_processes() or not callable(real_quota) else real_quota(*known)
        if getattr(real_quota, "__name__", None) == "_cpu_count_cgroup":
            names["_cpu_count_cgroup"] = cpu_count_of_quota

    def cpu_count():
        # type: () -> int | None
        caller = sys._getframe().f_back
        if caller is not None:
            ignore_quota(caller.f_globals)
        return count if counts_for_processes() else real_count()

    def cpu_count_as_affinity(pid):
        # type: (int) -> set[int]
        real = real_affinity(pid)
        is_wide = pid in (0, os.getpid()) and len(real) == at_home and counts_for_processes()
        return set(range(count)) if is_wide else real

    def sched_setaffinity(pid, cpus):
        # type: (int, set[int]) -> None
        wanted, real = set(cpus), sorted(real_affinity(0))
        try:
            really_pin(pid, wanted)
        except OSError:
            really_pin(pid, {real[cpu % len(real)] if cpu < count else cpu for cpu in wanted})

    vars(os).update(cpu_count=cpu_count, sched_getaffinity=cpu_count_as_affinity, sched_setaffinity=sched_setaffinity)


def main():
    # type: () -> None
    count, at_home = os.environ.get("DROVER_WIDE", ""), os.environ.get("DROVER_WIDE_HOME", "")
    is_given = os.environ.get("PYTHON_CPU_COUNT") or "cpu_count" in getattr(sys, "_xoptions", {})
    if count.isdigit() and at_home.isdigit() and not is_given and hasattr(os, "sched_getaffinity"):
        widen(int(count), int(at_home))
        os.environ.setdefault("PYTEST_XDIST_AUTO_NUM_WORKERS", count)  # it would ask psutil
    leave_no_trace()


main()
