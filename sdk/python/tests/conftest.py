from pathlib import Path

import pytest

from postrider import App

TESTDATA = Path(__file__).parents[3] / "testdata" / "sdk"


@pytest.fixture
def app():
    return App()
