"""Metrics, alert rules and the queries of the dashboard, as Prometheus' own promtool judges them."""

import json
import subprocess
from pathlib import Path

import pytest

from lab import ROOT
from numbered_job import NumberedJob
from monitoring.test_history import FETCH


@pytest.fixture(scope="module")
def promtool(tmp_path_factory) -> Path:
    """Only unpacked: to install the package would start a server."""
    place = tmp_path_factory.mktemp("prometheus")
    subprocess.run(["apt-get", "-qq", "download", "prometheus"], cwd=place, check=True)
    subprocess.run(["dpkg-deb", "-x", *place.glob("*.deb"), place], check=True)
    if not (place / "usr/bin/promtool").exists():  # a package of its own from Debian 13 on
        subprocess.run(["apt-get", "-qq", "download", "promtool"], cwd=place, check=True)
        subprocess.run(["dpkg-deb", "-x", *place.glob("promtool*.deb"), place], check=True)
    return place / "usr/bin/promtool"


def check(promtool: Path, *what: str | Path, text: str = "") -> str:
    done = subprocess.run([promtool, "check", *what], input=text, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_what_both_daemons_serve_is_clean(promtool, lab):
    two = lab(2, loadd=True)
    job = NumberedJob(two, options=["-l"])
    job.migrate("n2")
    for port, one_of_them in ((7474, "\ndrover_moves_total"), (7475, "\ndrover_node_load")):
        served = two.exec("n1", ["/usr/bin/python3", "-c", FETCH, port]).stdout
        assert one_of_them in served
        check(promtool, "metrics", text=served)
    job.finish()


def test_the_alert_rules_load(promtool):
    assert "SUCCESS" in check(promtool, "rules", ROOT / "docs/prometheus/alerts.yml")


def test_the_queries_of_the_dashboard_load(promtool, tmp_path):
    panels = json.loads((ROOT / "docs/grafana/drover.json").read_text())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "1m") for panel in panels for target in panel["targets"]]
    rules = [{"record": f"query{number}", "expr": query} for number, query in enumerate(queries)]
    (tmp_path / "rules").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    assert f"SUCCESS: {len(queries)} rules" in check(promtool, "rules", tmp_path / "rules")
