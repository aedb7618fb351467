from gateway.web.outage_test import Progress
from gateway.web.views import overview
from gateway.web.views.history import RecentFigures
from gateway.web.views.rows import Row


def test_guide_points_to_the_first_open_step_and_goes_a_day_after_the_test():
    def guide(now):
        return overview.guide(False, True, True, True, False, Progress("db", 960_000, passed=5), now)

    found = guide(86_400_005)
    assert (found["done"], found["next"], found["is_open"], found["minutes"]) == (
        [True, True, True, False, True],
        3,
        False,
        16,
    )
    assert guide(86_400_006) is None


def test_trouble_is_shown_however_many_rows_there_are():
    rows = [Row("a", "", "", level, is_sending=level != "warn") for level in ["", *["good"] * 9, "warn", "bad"]]
    side = overview.outflow(rows, RecentFigures())
    assert [row.level for row in side["rows"][:3]] == ["bad", "warn", "good"]
    assert (side["working"], side["total"]) == (11, 12), "a destination with a gap still takes values"
