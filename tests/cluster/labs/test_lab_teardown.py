"""No illegal change of state gets past the tests."""

import pytest

from lab import lab_names

# tests/unit/migrate/move_states_test.cpp holds the product to these words.
LINE = "job 00112233, epoch 1: unexpected change of job state: home -> hopping"


def test_a_lab_that_goes_down_tells_of_illegal_changes_also_on_a_dead_node(lab):
    made = lab(2, trees=False)
    made.exec("n2", ["sh", "-c", f"echo '{LINE}' >>/var/log/drover/migrated.log"])
    made.kill("n2")
    with pytest.raises(AssertionError, match=f"n2: {LINE}"):
        made.down()
    assert made.name not in lab_names()
