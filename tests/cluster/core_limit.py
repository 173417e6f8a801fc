"""For tests whose programs leave cores. sudo sets the hard limit of these to 0 (sudoers(5), rlimit_core)."""

import resource

import pytest


def _lift_hard_limit() -> bool:
    """For all that is started from here. In a container root may not."""
    soft, _ = resource.getrlimit(resource.RLIMIT_CORE)
    try:
        resource.setrlimit(resource.RLIMIT_CORE, (soft, resource.RLIM_INFINITY))
    except ValueError:
        return False
    return True


needs_cores = pytest.mark.skipif(not _lift_hard_limit(), reason="the hard limit of core files cannot be lifted")
