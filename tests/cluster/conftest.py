"""Fixtures of the cluster tests."""

from collections.abc import Callable

import pytest

from fault_cases import FaultLab
from kept_commands import Desk
from lab import Lab, lab_names, PREFIX, run_moslab
from personal_lab import lab_of_this_run
from task_cases import TaskLab


def _factory(labs):
    def make(nodes, kind=lab_of_this_run, **kw):
        made = kind(nodes, **kw)
        labs.append(made)
        return made

    return make


def _take_down(labs):
    problems = []
    for made in reversed(labs):
        try:
            made.down()
        except Exception as problem:  # the other labs are to go all the same
            problems.append(problem)
    if problems:
        raise problems[0]


@pytest.fixture
def lab(request):
    """Makes labs: lab(3, mask=[...]). All are taken down after the test, failed or not."""
    labs = []
    request.node.labs = labs
    yield _factory(labs)
    _take_down(labs)


@pytest.fixture(scope="module")
def module_lab():
    """The same for a lab that all tests of a file share."""
    labs = []
    yield _factory(labs)
    _take_down(labs)


@pytest.fixture(scope="module")
def nodes(module_lab: Callable[..., Lab]) -> Lab:
    return module_lab(2)


@pytest.fixture
def desk(nodes: Lab, request: pytest.FixtureRequest) -> Desk:
    """A new directory in the lab that all tests of a file share."""
    request.node.labs = [nodes]
    return Desk(nodes)


@pytest.fixture(scope="module")
def task_lab(module_lab: Callable[..., Lab]) -> TaskLab:
    return TaskLab(module_lab)


@pytest.fixture
def fault_lab(request):
    """A lab whose daemons can be given faults."""
    made = FaultLab()
    request.node.labs = [made.lab]
    made.prepare({})
    yield made
    made.lab.down()


@pytest.fixture(scope="module")
def _kept_fault_labs():
    labs = []
    yield labs
    _take_down([made.lab for made in labs])


@pytest.fixture
def shared_fault_lab(_kept_fault_labs, request):
    """One for all tests of a file; after one that failed, what it has left is not the next one's."""
    if not _kept_fault_labs:
        _kept_fault_labs.append(FaultLab())
    made = _kept_fault_labs[0]
    request.node.labs = [made.lab]
    yield made
    if request.node.failed:
        _kept_fault_labs.clear()
        made.lab.down()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """A failed test shows what the daemons of its labs had to say."""
    outcome = yield
    report = outcome.get_result()
    item.failed = report.failed
    if report.when == "call" and report.failed:
        for made in getattr(item, "labs", []):
            try:
                report.sections.append((f"lab {made.name}", made.daemon_logs()))
            except Exception as problem:
                report.sections.append((f"lab {made.name}", f"no logs: {problem}"))


def pytest_sessionfinish(session):
    for name in lab_names():
        if name.startswith(f"{PREFIX}-"):
            run_moslab("down", "--name", name)


def pytest_addoption(parser):
    parser.addoption("--first-parameters", action="store_true",
                     help="of a test that has parameters, run it with the first ones only")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if not config.getoption("--first-parameters"):
        return
    first = {}
    for item in items:
        first.setdefault((item.path, item.cls, getattr(item, "originalname", item.name)), item)
    kept = {*first.values(), *(item for item in items if item.get_closest_marker("all_parameters"))}
    left_out = [item for item in items if item not in kept]
    items[:] = [item for item in items if item in kept]
    config.hook.pytest_deselected(items=left_out)


def pytest_configure(config):
    config.addinivalue_line("markers", "gate: with the others of this mark, touches everything once; "
                                       "every change has to pass it")
    config.addinivalue_line("markers", "all_parameters: --first-parameters leaves none of them out")
    config.addinivalue_line("markers", "slow: takes minutes, or adds little to a test without it")
    config.addinivalue_line("markers", "alone: needs the CPUs for itself, so no test runs beside it")
    config.addinivalue_line("markers", "unsanitized: a sanitizer would spoil its clock, timing or use of memory")
    config.addinivalue_line("markers", "without_tsan: ThreadSanitizer, which is the slower one, would spoil its timing")
    config.addinivalue_line("markers", "released: needs the programs of a release (test_released.py)")
    config.addinivalue_line("markers", "installed: needs root, so the section `personal` leaves it out")
    config.addinivalue_line("markers", "matrix: the same moves over and over, at every named step")
